CREATE TABLE IF NOT EXISTS "rocketmq_outbox" (
  seq INTEGER PRIMARY KEY AUTOINCREMENT,
  message_id TEXT NOT NULL,
  topic VARCHAR(255) NOT NULL,
  lane BIGINT NOT NULL,
  added_ms BIGINT NOT NULL,
  state SMALLINT NOT NULL DEFAULT 0,
  due_ms BIGINT NOT NULL DEFAULT 0,
  failures INTEGER NOT NULL DEFAULT 0,
  last_error VARCHAR(1000) NOT NULL DEFAULT '',
  message BLOB NOT NULL
);

CREATE INDEX IF NOT EXISTS "rocketmq_outbox_state" ON "rocketmq_outbox" (state, due_ms, seq);

CREATE INDEX IF NOT EXISTS "rocketmq_outbox_lane" ON "rocketmq_outbox" (state, lane);

CREATE TABLE IF NOT EXISTS "rocketmq_inbox" (
  id BLOB NOT NULL PRIMARY KEY,
  expires_ms BIGINT NOT NULL
);

CREATE INDEX IF NOT EXISTS "rocketmq_inbox_expiry" ON "rocketmq_inbox" (expires_ms);

CREATE TABLE IF NOT EXISTS "rocketmq_outcomes" (
  id TEXT NOT NULL PRIMARY KEY,
  committed SMALLINT NOT NULL,
  expires_ms BIGINT
);

CREATE INDEX IF NOT EXISTS "rocketmq_outcomes_expiry" ON "rocketmq_outcomes" (expires_ms);

CREATE TABLE IF NOT EXISTS "rocketmq_meta" (
  id INTEGER NOT NULL PRIMARY KEY,
  version INTEGER NOT NULL,
  relay BIGINT NOT NULL DEFAULT 0,
  relay_until_ms BIGINT NOT NULL DEFAULT 0
);

INSERT INTO "rocketmq_meta" (id, version) VALUES (1, 1) ON CONFLICT DO NOTHING;

CREATE TABLE IF NOT EXISTS "rocketmq_timers" (
  id BLOB NOT NULL PRIMARY KEY,
  timer_key BLOB NOT NULL,
  message_id TEXT NOT NULL,
  topic VARCHAR(255) NOT NULL,
  lane BIGINT NOT NULL,
  added_ms BIGINT NOT NULL,
  due_ms BIGINT NOT NULL,
  message BLOB NOT NULL
);

CREATE INDEX IF NOT EXISTS "rocketmq_timers_due" ON "rocketmq_timers" (due_ms, id);

INSERT INTO "rocketmq_meta" (id, version) VALUES (3, 1) ON CONFLICT DO NOTHING;

DELETE FROM rocketmq_meta;

INSERT INTO rocketmq_meta (id, version, relay, relay_until_ms) VALUES (1, 1, 0, 0);

INSERT INTO rocketmq_meta (id, version, relay, relay_until_ms) VALUES (2, -1263618922, 0, 0);

INSERT INTO rocketmq_meta (id, version, relay, relay_until_ms) VALUES (3, 1, 0, 0);

INSERT INTO rocketmq_timers (id, timer_key, message_id, topic, lane, added_ms, due_ms, message) VALUES (x'2514151a7c8cc0b0904efcb982b8dcb8753226467dae3e04ef6e6d0a7ef6aac4', x'77616974696e67', 'C00002022B1321A28D43242DBF500000', 'orders', 1495786568254051731, 1799368577871, 4102444800000, x'0101066f726465727305016b020777616974696e67');

INSERT INTO rocketmq_timers (id, timer_key, message_id, topic, lane, added_ms, due_ms, message) VALUES (x'2a60bb43f6a78c5dbb1a027edfb15ff141c7c0d7efed8c656a980e03a31812b7', x'647565', 'C00002022B1321A28D43242DBF4F0000', 'events', 7812077766362843411, 1799368577870, 1000000000000, x'0101066576656e74730304706169640401610401620508637573746f6d65720606726567696f6e07026575020564756500ff');

INSERT INTO rocketmq_timers (id, timer_key, message_id, topic, lane, added_ms, due_ms, message) VALUES (x'4bc8645e73d8b66f5c8d381dd65d36850393672bc34d5a6f98d543563f434c52', x'63616e63656c6c6564', 'C00002022B1321A28D43242DBF500002', 'orders', 1495786568254051731, 1799368577871, 4102444800000, x'0101066f726465727305016b020963616e63656c6c6564');

INSERT INTO rocketmq_timers (id, timer_key, message_id, topic, lane, added_ms, due_ms, message) VALUES (x'd9aca22fce8e5184eb17e1dd8af00519a132454379b95ab9289536f7a28a3e51', x'6d6f766564', 'C00002022B1321A28D43242DBF500001', 'orders', 1495786568254051731, 1799368577871, 4102444800000, x'0101066f726465727305016b02056d6f766564');
