CREATE TABLE IF NOT EXISTS `rocketmq_outbox` (
  seq BIGINT NOT NULL AUTO_INCREMENT PRIMARY KEY,
  message_id VARBINARY(64) NOT NULL,
  topic VARCHAR(255) NOT NULL,
  lane BIGINT NOT NULL,
  added_ms BIGINT NOT NULL,
  state SMALLINT NOT NULL DEFAULT 0,
  due_ms BIGINT NOT NULL DEFAULT 0,
  failures INTEGER NOT NULL DEFAULT 0,
  last_error VARCHAR(1000) NOT NULL DEFAULT '',
  message LONGBLOB NOT NULL,
  INDEX `rocketmq_outbox_state` (state, due_ms, seq),
  INDEX `rocketmq_outbox_lane` (state, lane)
) ENGINE=InnoDB;

CREATE TABLE IF NOT EXISTS `rocketmq_inbox` (
  id BINARY(32) NOT NULL PRIMARY KEY,
  expires_ms BIGINT NOT NULL,
  INDEX `rocketmq_inbox_expiry` (expires_ms)
) ENGINE=InnoDB;

CREATE TABLE IF NOT EXISTS `rocketmq_outcomes` (
  id VARBINARY(64) NOT NULL PRIMARY KEY,
  committed SMALLINT NOT NULL,
  expires_ms BIGINT,
  INDEX `rocketmq_outcomes_expiry` (expires_ms)
) ENGINE=InnoDB;

CREATE TABLE IF NOT EXISTS `rocketmq_meta` (
  id INTEGER NOT NULL PRIMARY KEY,
  version INTEGER NOT NULL,
  relay BIGINT NOT NULL DEFAULT 0,
  relay_until_ms BIGINT NOT NULL DEFAULT 0
) ENGINE=InnoDB;

INSERT INTO `rocketmq_meta` (id, version) VALUES (1, 1) ON DUPLICATE KEY UPDATE id = id;

DELETE FROM rocketmq_meta;

INSERT INTO rocketmq_meta (id, version, relay, relay_until_ms) VALUES (1, 1, 0, 0);

INSERT INTO rocketmq_meta (id, version, relay, relay_until_ms) VALUES (2, -1592687372, 0, 0);

INSERT INTO rocketmq_outbox (message_id, topic, lane, added_ms, state, due_ms, failures, last_error, message) VALUES ('C00002022B1330AABC21242DC2990000', 'chats', 2046046085926001799, 1799368578713, 2, 0, 1, 'rocketmq: invalid message: topic "chats": rocketmq: too large: the body has 150 bytes, the limit is 100', x'01010563686174730f067061726b65640296016c617267656c617267656c617267656c617267656c617267656c617267656c617267656c617267656c617267656c617267656c617267656c617267656c617267656c617267656c617267656c617267656c617267656c617267656c617267656c617267656c617267656c617267656c617267656c617267656c617267656c617267656c617267656c617267656c617267656c61726765');

INSERT INTO rocketmq_outbox (message_id, topic, lane, added_ms, state, due_ms, failures, last_error, message) VALUES ('C00002022B1330AABC21242DC29A0000', 'chats', -978572641649577035, 1799368578714, 1, -1979163189797357169, 1, 'rocketmq: send to topic "chats": 1 attempt: broker-a/3 at 127.0.0.1:45019 after 200??s: SEND_MESSAGE_V2: NO_PERMISSION (16): not now', x'01010563686174730f08646566657272656402056669727374');

INSERT INTO rocketmq_outbox (message_id, topic, lane, added_ms, state, due_ms, failures, last_error, message) VALUES ('C00002022B1330AABC21242DC2AB0000', 'chats', 2046046085926001799, 1799368578732, 3, 0, 0, '', x'01010563686174730f067061726b6564020777616974696e67');

INSERT INTO rocketmq_outbox (message_id, topic, lane, added_ms, state, due_ms, failures, last_error, message) VALUES ('C00002022B1330AABC21242DC2AC0000', 'chats', -978572641649577035, 1799368578733, 1, -1979163189797357169, 0, '', x'01010563686174730f08646566657272656402067365636f6e64');

INSERT INTO rocketmq_outbox (message_id, topic, lane, added_ms, state, due_ms, failures, last_error, message) VALUES ('C00002022B1330AABC21242DC2B50000', 'chats', 8398826896068612415, 1799368578742, 0, 0, 0, '', x'01010563686174730f05726561647902056669727374');
