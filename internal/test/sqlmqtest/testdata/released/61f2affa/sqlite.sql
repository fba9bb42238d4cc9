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

DELETE FROM rocketmq_meta;

INSERT INTO rocketmq_meta (id, version, relay, relay_until_ms) VALUES (1, 1, 0, 0);

INSERT INTO rocketmq_meta (id, version, relay, relay_until_ms) VALUES (2, -1263618922, 0, 0);

INSERT INTO rocketmq_outbox (message_id, topic, lane, added_ms, state, due_ms, failures, last_error, message) VALUES ('C00002022B13BB9A605A242DBB5F0000', 'orders', -2168049417101484581, 1799368576863, 2, 0, 1, 'rocketmq: invalid message: topic "orders": rocketmq: too large: the body has 120 bytes, the limit is 100', x'0101066f726465727305046c616e6502787061726b65647061726b65647061726b65647061726b65647061726b65647061726b65647061726b65647061726b65647061726b65647061726b65647061726b65647061726b65647061726b65647061726b65647061726b65647061726b65647061726b65647061726b65647061726b65647061726b6564');

INSERT INTO rocketmq_outbox (message_id, topic, lane, added_ms, state, due_ms, failures, last_error, message) VALUES ('C00002022B13BB9A605A242DBB5F0001', 'missing', 0, 1799368576863, 1, -2972125366061105150, 4, 'rocketmq: send to topic "missing": rocketmq: no route of topic "missing": name server 127.0.0.1:38591: TOPIC_NOT_EXIST (17) No topic route info in name server for the topic: missing (create the topic with admin.Client.CreateTopic, producer.WithAutoCreate or rmq topic create)', x'0101076d697373696e6702066661696c6564');

INSERT INTO rocketmq_outbox (message_id, topic, lane, added_ms, state, due_ms, failures, last_error, message) VALUES ('C00002022B13BB9A605A242DBB680000', 'orders', -2168049417101484581, 1799368576871, 3, 0, 0, '', x'0101066f726465727305046c616e65020777616974696e67');

INSERT INTO rocketmq_outbox (message_id, topic, lane, added_ms, state, due_ms, failures, last_error, message) VALUES ('C00002022B13BB9A605A242DC4B70000', 'events', 7812077766362843411, 1799368579255, 0, 0, 0, '', x'0101066576656e74730304706169640401610401620508637573746f6d65720606726567696f6e070265750207726561647900ff');

INSERT INTO rocketmq_outbox (message_id, topic, lane, added_ms, state, due_ms, failures, last_error, message) VALUES ('C00002022B13BB9A605A242DC4B70001', 'events', 0, 1799368579255, 0, 0, 0, '', x'0101066576656e74730b0561736b65720c01370d0680e0ba84bf0302057265706c79');

INSERT INTO rocketmq_outbox (message_id, topic, lane, added_ms, state, due_ms, failures, last_error, message) VALUES ('C00002022B13BB9A605A242DC4B70002', 'events', 0, 1799368579255, 0, 0, 0, '', x'0101066576656e74730e01060206757267656e74');

INSERT INTO rocketmq_outbox (message_id, topic, lane, added_ms, state, due_ms, failures, last_error, message) VALUES ('C00002022B13BB9A605A242DC4B70003', 'events', 0, 1799368579255, 0, 0, 0, '', x'0101066576656e747308012402056c6576656c');

INSERT INTO rocketmq_outbox (message_id, topic, lane, added_ms, state, due_ms, failures, last_error, message) VALUES ('C00002022B13BB9A605A242DC4B70004', 'events', 0, 1799368579255, 0, 0, 0, '', x'0101066576656e7473090580a8d6b9070203666f72');

INSERT INTO rocketmq_outbox (message_id, topic, lane, added_ms, state, due_ms, failures, last_error, message) VALUES ('C00002022B13BB9A605A242DC4B70005', 'events', 0, 1799368579255, 0, 0, 0, '', x'0101066576656e74730a0680c0a8ca9a3a02026174');

INSERT INTO rocketmq_inbox (id, expires_ms) VALUES (x'5d24869a5a36f0c3f3e5636c26a4d2df44aa2d76d600eaa3c8c85f435dfda466', 2115592576848);

INSERT INTO rocketmq_inbox (id, expires_ms) VALUES (x'c7279e4fb90e7cad029bfbe54b6b0c145c5bbe82cc4f358d3a6aacd6e2444d5b', 2115592576848);

INSERT INTO rocketmq_outcomes (id, committed, expires_ms) VALUES ('C00002022B1376ECBDB2242DBB550000', 1, 1799973376854);

INSERT INTO rocketmq_outcomes (id, committed, expires_ms) VALUES ('C00002022B13E58318C9242DBB590000', 0, NULL);
