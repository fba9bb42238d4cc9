CREATE TABLE IF NOT EXISTS "rocketmq_outbox" (
  seq BIGINT GENERATED ALWAYS AS IDENTITY PRIMARY KEY,
  message_id VARCHAR(64) NOT NULL,
  topic VARCHAR(255) NOT NULL,
  lane BIGINT NOT NULL,
  added_ms BIGINT NOT NULL,
  state SMALLINT NOT NULL DEFAULT 0,
  due_ms BIGINT NOT NULL DEFAULT 0,
  failures INTEGER NOT NULL DEFAULT 0,
  last_error VARCHAR(1000) NOT NULL DEFAULT '',
  message BYTEA NOT NULL
);

CREATE INDEX IF NOT EXISTS "rocketmq_outbox_state" ON "rocketmq_outbox" (state, due_ms, seq);

CREATE INDEX IF NOT EXISTS "rocketmq_outbox_lane" ON "rocketmq_outbox" (state, lane);

CREATE TABLE IF NOT EXISTS "rocketmq_inbox" (
  id BYTEA NOT NULL PRIMARY KEY,
  expires_ms BIGINT NOT NULL
);

CREATE INDEX IF NOT EXISTS "rocketmq_inbox_expiry" ON "rocketmq_inbox" (expires_ms);

CREATE TABLE IF NOT EXISTS "rocketmq_outcomes" (
  id VARCHAR(64) NOT NULL PRIMARY KEY,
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

DELETE FROM rocketmq_meta;

INSERT INTO rocketmq_meta (id, version, relay, relay_until_ms) VALUES (1, 1, 0, 0);

INSERT INTO rocketmq_meta (id, version, relay, relay_until_ms) VALUES (2, -1592687372, 0, 0);

INSERT INTO rocketmq_outbox (message_id, topic, lane, added_ms, state, due_ms, failures, last_error, message) VALUES ('C00002022B13B9AA225B242DBEC50000', 'chats', 2046046085926001799, 1799368577734, 2, 0, 1, 'rocketmq: invalid message: topic "chats": rocketmq: too large: the body has 150 bytes, the limit is 100', '\x01010563686174730f067061726b65640296016c617267656c617267656c617267656c617267656c617267656c617267656c617267656c617267656c617267656c617267656c617267656c617267656c617267656c617267656c617267656c617267656c617267656c617267656c617267656c617267656c617267656c617267656c617267656c617267656c617267656c617267656c617267656c617267656c617267656c61726765');

INSERT INTO rocketmq_outbox (message_id, topic, lane, added_ms, state, due_ms, failures, last_error, message) VALUES ('C00002022B13B9AA225B242DBEC70000', 'chats', -978572641649577035, 1799368577735, 1, -1979163189797357169, 1, 'rocketmq: send to topic "chats": 1 attempt: broker-a/3 at 127.0.0.1:36909 after 500??s: SEND_MESSAGE_V2: NO_PERMISSION (16): not now', '\x01010563686174730f08646566657272656402056669727374');

INSERT INTO rocketmq_outbox (message_id, topic, lane, added_ms, state, due_ms, failures, last_error, message) VALUES ('C00002022B13B9AA225B242DBEE50000', 'chats', 2046046085926001799, 1799368577766, 3, 0, 0, '', '\x01010563686174730f067061726b6564020777616974696e67');

INSERT INTO rocketmq_outbox (message_id, topic, lane, added_ms, state, due_ms, failures, last_error, message) VALUES ('C00002022B13B9AA225B242DBEE60000', 'chats', -978572641649577035, 1799368577767, 1, -1979163189797357169, 0, '', '\x01010563686174730f08646566657272656402067365636f6e64');

INSERT INTO rocketmq_outbox (message_id, topic, lane, added_ms, state, due_ms, failures, last_error, message) VALUES ('C00002022B13B9AA225B242DBEF00000', 'chats', 8398826896068612415, 1799368577776, 0, 0, 0, '', '\x01010563686174730f05726561647902056669727374');
