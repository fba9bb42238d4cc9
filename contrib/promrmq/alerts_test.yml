# Run with: promtool test rules alerts_test.yml
rule_files: [alerts.yml]
evaluation_interval: 1m
tests:
  # A healthy service has a few retries.
  - interval: 1m
    input_series:
      - series: 'rocketmq_client_consumed_messages_total{job="shop",consumer_group="billing",topic="orders",outcome="done"}'
        values: '0+100x30'
      - series: 'rocketmq_client_consumed_messages_total{job="shop",consumer_group="billing",topic="orders",outcome="retry"}'
        values: '0+2x30'
      - series: 'rocketmq_client_consumed_messages_total{job="shop",consumer_group="billing",topic="orders",outcome="dead-letter"}'
        values: '0+0x30'
      - series: 'rocketmq_client_postponed_messages{job="shop",consumer_group="billing",topic="orders"}'
        values: '0+0x30'
      - series: 'rocketmq_client_message_age_seconds{job="shop",consumer_group="billing",topic="orders"}'
        values: '1+0x30'
      - series: 'rocketmq_client_sent_messages_total{job="shop",topic="orders",outcome="ok"}'
        values: '0+100x30'
      - series: 'rocketmq_client_sent_messages_total{job="shop",topic="orders",outcome="error"}'
        values: '0+1x30'
      - series: 'rocketmq_client_outbox_up{job="shop",table="outbox"}'
        values: '1+0x30'
      - series: 'rocketmq_client_outbox_age_seconds{job="shop",table="outbox"}'
        values: '1+0x30'
      - series: 'rocketmq_client_outbox_parked_messages{job="shop",table="outbox"}'
        values: '0+0x30'
    alert_rule_test:
      - eval_time: 30m
        alertname: RocketMQHandlersFail
        exp_alerts: []
      - eval_time: 30m
        alertname: RocketMQMessagesGivenUp
        exp_alerts: []
      - eval_time: 30m
        alertname: RocketMQMessagesPostponed
        exp_alerts: []
      - eval_time: 30m
        alertname: RocketMQMessagesLate
        exp_alerts: []
      - eval_time: 30m
        alertname: RocketMQQueueStuck
        exp_alerts: []
      - eval_time: 30m
        alertname: RocketMQSendsFail
        exp_alerts: []
      - eval_time: 30m
        alertname: RocketMQOutboxLate
        exp_alerts: []
      - eval_time: 30m
        alertname: RocketMQOutboxParked
        exp_alerts: []

  # Every call fails, and there is no lag.
  - interval: 1m
    input_series:
      - series: 'rocketmq_client_consumed_messages_total{job="shop",consumer_group="billing",topic="orders",outcome="done"}'
        values: '50+0x30'
      - series: 'rocketmq_client_consumed_messages_total{job="shop",consumer_group="billing",topic="orders",outcome="retry"}'
        values: '0+100x30'
    alert_rule_test:
      - eval_time: 4m
        alertname: RocketMQHandlersFail
        exp_alerts: []
      - eval_time: 15m
        alertname: RocketMQHandlersFail
        exp_alerts:
          - exp_labels: {job: shop, consumer_group: billing, topic: orders}
            exp_annotations:
              summary: "Most calls of billing for orders fail. The errors are in its log."

  # A provider is down. That is one alert.
  - interval: 1m
    input_series:
      - series: 'rocketmq_client_consumed_messages_total{job="shop",consumer_group="billing",topic="orders",outcome="done"}'
        values: '50+0x30'
      - series: 'rocketmq_client_consumed_messages_total{job="shop",consumer_group="billing",topic="orders",outcome="postponed"}'
        values: '0+100x30'
      - series: 'rocketmq_client_postponed_messages{job="shop",consumer_group="billing",topic="orders"}'
        values: '20+0x30'
      - series: 'rocketmq_client_message_age_seconds{job="shop",consumer_group="billing",topic="orders"}'
        values: '0+60x30'
      - series: 'rocketmq_client_stuck_queues{job="shop",consumer_group="billing",topic="orders",reason="postponed"}'
        values: '8+0x30'
    alert_rule_test:
      - eval_time: 20m
        alertname: RocketMQMessagesPostponed
        exp_alerts:
          - exp_labels: {job: shop, consumer_group: billing}
            exp_annotations:
              summary: "billing postpones its messages. Repair what its handlers wait for; no message needs a skip."
      - eval_time: 20m
        alertname: RocketMQHandlersFail
        exp_alerts: []
      - eval_time: 20m
        alertname: RocketMQMessagesLate
        exp_alerts: []
      - eval_time: 20m
        alertname: RocketMQQueueStuck
        exp_alerts: []

  # A call hangs.
  - interval: 1m
    input_series:
      - series: 'rocketmq_client_postponed_messages{job="shop",consumer_group="billing",topic="orders"}'
        values: '0+0x30'
      - series: 'rocketmq_client_message_age_seconds{job="shop",consumer_group="billing",topic="orders"}'
        values: '0+60x30'
      - series: 'rocketmq_client_stuck_queues{job="shop",consumer_group="billing",topic="orders",reason="handler busy"}'
        values: '1+0x30'
    alert_rule_test:
      - eval_time: 20m
        alertname: RocketMQMessagesLate
        exp_alerts:
          - exp_labels: {job: shop, consumer_group: billing, topic: orders}
            exp_annotations:
              summary: "billing is at messages of orders that are over five minutes old."
      - eval_time: 5m
        alertname: RocketMQQueueStuck
        exp_alerts:
          - exp_labels: {job: shop, consumer_group: billing, topic: orders, reason: handler busy}
            exp_annotations:
              summary: "A queue of billing is stuck: handler busy. See rmq doctor."

  # One message becomes a dead letter.
  - interval: 1m
    input_series:
      - series: 'rocketmq_client_consumed_messages_total{job="shop",consumer_group="billing",topic="orders",outcome="dead-letter"}'
        values: '0+0x15 1+0x30'
    alert_rule_test:
      - eval_time: 15m
        alertname: RocketMQMessagesGivenUp
        exp_alerts: []
      - eval_time: 17m
        alertname: RocketMQMessagesGivenUp
        exp_alerts:
          - exp_labels: {job: shop, consumer_group: billing, topic: orders}
            exp_annotations:
              summary: "billing has given up on messages of orders. See rmq dlq list."
      - eval_time: 35m
        alertname: RocketMQMessagesGivenUp
        exp_alerts: []

  # The first message of a process does.
  - interval: 1m
    input_series:
      - series: 'rocketmq_client_consumed_messages_total{job="shop",consumer_group="billing",topic="orders",outcome="dead-letter"}'
        values: '_x15 1+0x30'
    alert_rule_test:
      - eval_time: 17m
        alertname: RocketMQMessagesGivenUp
        exp_alerts:
          - exp_labels: {job: shop, consumer_group: billing, topic: orders}
            exp_annotations:
              summary: "billing has given up on messages of orders. See rmq dlq list."
      - eval_time: 35m
        alertname: RocketMQMessagesGivenUp
        exp_alerts: []

  # Sends fail.
  - interval: 1m
    input_series:
      - series: 'rocketmq_client_sent_messages_total{job="shop",topic="orders",outcome="ok"}'
        values: '0+80x30'
      - series: 'rocketmq_client_sent_messages_total{job="shop",topic="orders",outcome="error"}'
        values: '0+20x30'
    alert_rule_test:
      - eval_time: 15m
        alertname: RocketMQSendsFail
        exp_alerts:
          - exp_labels: {job: shop, topic: orders}
            exp_annotations:
              summary: "Sends to orders fail."

  # The outbox grows, and has a parked message.
  - interval: 1m
    input_series:
      - series: 'rocketmq_client_outbox_up{job="shop",table="outbox"}'
        values: '1+0x30'
      - series: 'rocketmq_client_outbox_age_seconds{job="shop",table="outbox"}'
        values: '0+60x30'
      - series: 'rocketmq_client_outbox_parked_messages{job="shop",table="outbox"}'
        values: '1+0x30'
    alert_rule_test:
      - eval_time: 15m
        alertname: RocketMQOutboxLate
        exp_alerts:
          - exp_labels: {job: shop, table: outbox}
            exp_annotations:
              summary: "Messages wait in outbox, or no relay can read it."
      - eval_time: 1m
        alertname: RocketMQOutboxParked
        exp_alerts:
          - exp_labels: {job: shop, table: outbox}
            exp_annotations:
              summary: "outbox has messages that will not be sent until you repair them."

  # No relay can read the outbox.
  - interval: 1m
    input_series:
      - series: 'rocketmq_client_outbox_up{job="shop",table="outbox"}'
        values: '0+0x30'
    alert_rule_test:
      - eval_time: 15m
        alertname: RocketMQOutboxLate
        exp_alerts:
          - exp_labels: {job: shop, table: outbox}
            exp_annotations:
              summary: "Messages wait in outbox, or no relay can read it."
      - eval_time: 15m
        alertname: RocketMQTimersOverdue
        exp_alerts: []

  # Timers are stuck for a quarter of an hour. Both instances see the same table, and raise one alert.
  - interval: 1m
    input_series:
      - series: 'rocketmq_client_outbox_timer_lag_seconds{job="shop",instance="a",table="outbox"}'
        values: '0+60x15 0+0x15'
      - series: 'rocketmq_client_outbox_timer_lag_seconds{job="shop",instance="b",table="outbox"}'
        values: '0+60x15 0+0x15'
    alert_rule_test:
      - eval_time: 6m
        alertname: RocketMQTimersOverdue
        exp_alerts: []
      - eval_time: 7m
        alertname: RocketMQTimersOverdue
        exp_alerts:
          - exp_labels: {job: shop, table: outbox}
            exp_annotations:
              summary: "Timers that are due do not reach outbox in time. See the log of the relays."
      - eval_time: 22m
        alertname: RocketMQTimersOverdue
        exp_alerts: []

  # Many timers fire, and the relay keeps up.
  - interval: 1m
    input_series:
      - series: 'rocketmq_client_outbox_overdue_timers{job="shop",table="outbox"}'
        values: '500+0x30'
      - series: 'rocketmq_client_outbox_timer_lag_seconds{job="shop",table="outbox"}'
        values: '0.5+0x30'
    alert_rule_test:
      - eval_time: 15m
        alertname: RocketMQTimersOverdue
        exp_alerts: []

  # One scrape fails, long after a dead letter.
  - interval: 1m
    input_series:
      - series: 'rocketmq_client_consumed_messages_total{job="shop",instance="a",consumer_group="billing",topic="orders",outcome="dead-letter"}'
        values: '1x29 stale 1x30'
      - series: 'up{job="shop",instance="a"}'
        values: '1x29 0 1x30'
    alert_rule_test:
      - eval_time: 31m
        alertname: RocketMQMessagesGivenUp
        exp_alerts: []
      - eval_time: 40m
        alertname: RocketMQMessagesGivenUp
        exp_alerts: []
      - eval_time: 41m
        alertname: RocketMQMessagesGivenUp
        exp_alerts: []

  # Scrapes fail for an hour.
  - interval: 1m
    input_series:
      - series: 'rocketmq_client_consumed_messages_total{job="shop",instance="a",consumer_group="billing",topic="orders",outcome="dead-letter"}'
        values: '1x29 stale _x59 1x30'
      - series: 'up{job="shop",instance="a"}'
        values: '1x29 0x59 1x30'
    alert_rule_test:
      - eval_time: 35m
        alertname: RocketMQMessagesGivenUp
        exp_alerts: []
      - eval_time: 91m
        alertname: RocketMQMessagesGivenUp
        exp_alerts: []
      - eval_time: 99m
        alertname: RocketMQMessagesGivenUp
        exp_alerts: []

  # A message becomes a dead letter while scrapes fail.
  - interval: 1m
    input_series:
      - series: 'rocketmq_client_consumed_messages_total{job="shop",instance="a",consumer_group="billing",topic="orders",outcome="dead-letter"}'
        values: '1x29 stale _x59 2x30'
      - series: 'up{job="shop",instance="a"}'
        values: '1x29 0x59 1x30'
    alert_rule_test:
      - eval_time: 91m
        alertname: RocketMQMessagesGivenUp
        exp_alerts:
          - exp_labels: {job: shop, consumer_group: billing, topic: orders}
            exp_annotations:
              summary: "billing has given up on messages of orders. See rmq dlq list."
      - eval_time: 110m
        alertname: RocketMQMessagesGivenUp
        exp_alerts: []

  # A restart resets the counter.
  - interval: 1m
    input_series:
      - series: 'rocketmq_client_consumed_messages_total{job="shop",instance="a",consumer_group="billing",topic="orders",outcome="dead-letter"}'
        values: '3x29 stale _ 0x30'
      - series: 'up{job="shop",instance="a"}'
        values: '1x29 0 0 1x30'
    alert_rule_test:
      - eval_time: 31m
        alertname: RocketMQMessagesGivenUp
        exp_alerts: []
      - eval_time: 33m
        alertname: RocketMQMessagesGivenUp
        exp_alerts: []
      - eval_time: 41m
        alertname: RocketMQMessagesGivenUp
        exp_alerts: []

  # The first message after a restart brings the counter to its old value.
  - interval: 1m
    input_series:
      - series: 'rocketmq_client_consumed_messages_total{job="shop",instance="a",consumer_group="billing",topic="orders",outcome="dead-letter"}'
        values: '1x29 stale _x4 1x30'
      - series: 'up{job="shop",instance="a"}'
        values: '1x29 0 1x35'
    alert_rule_test:
      - eval_time: 34m
        alertname: RocketMQMessagesGivenUp
        exp_alerts: []
      - eval_time: 36m
        alertname: RocketMQMessagesGivenUp
        exp_alerts:
          - exp_labels: {job: shop, consumer_group: billing, topic: orders}
            exp_annotations:
              summary: "billing has given up on messages of orders. See rmq dlq list."
      - eval_time: 55m
        alertname: RocketMQMessagesGivenUp
        exp_alerts: []

  # A new process gives up on its first message, and ends.
  - interval: 1m
    input_series:
      - series: 'rocketmq_client_consumed_messages_total{job="shop",instance="a",consumer_group="billing",topic="orders",outcome="dead-letter"}'
        values: '_x15 1 stale'
      - series: 'up{job="shop",instance="a"}'
        values: '_x15 1 stale'
    alert_rule_test:
      - eval_time: 23m
        alertname: RocketMQMessagesGivenUp
        exp_alerts:
          - exp_labels: {job: shop, consumer_group: billing, topic: orders}
            exp_annotations:
              summary: "billing has given up on messages of orders. See rmq dlq list."
      - eval_time: 35m
        alertname: RocketMQMessagesGivenUp
        exp_alerts: []

  # One scrape fails while alerts fire. They go on.
  - interval: 1m
    input_series:
      - series: 'rocketmq_client_postponed_messages{job="shop",consumer_group="mail",topic="orders"}'
        values: '1x19 stale 1x9'
      - series: 'rocketmq_client_message_age_seconds{job="shop",consumer_group="billing",topic="orders"}'
        values: '400x19 stale 400x9'
      - series: 'rocketmq_client_stuck_queues{job="shop",consumer_group="billing",topic="orders",reason="handler busy"}'
        values: '1x19 stale 1x9'
      - series: 'rocketmq_client_outbox_age_seconds{job="shop",table="outbox"}'
        values: '400x19 stale 400x9'
      - series: 'rocketmq_client_outbox_parked_messages{job="shop",table="outbox"}'
        values: '1x19 stale 1x9'
      - series: 'rocketmq_client_outbox_timer_lag_seconds{job="shop",table="outbox"}'
        values: '400x19 stale 400x9'
    alert_rule_test:
      - eval_time: 21m
        alertname: RocketMQMessagesPostponed
        exp_alerts:
          - exp_labels: {job: shop, consumer_group: mail}
            exp_annotations:
              summary: "mail postpones its messages. Repair what its handlers wait for; no message needs a skip."
      - eval_time: 21m
        alertname: RocketMQMessagesLate
        exp_alerts:
          - exp_labels: {job: shop, consumer_group: billing, topic: orders}
            exp_annotations:
              summary: "billing is at messages of orders that are over five minutes old."
      - eval_time: 21m
        alertname: RocketMQQueueStuck
        exp_alerts:
          - exp_labels: {job: shop, consumer_group: billing, topic: orders, reason: handler busy}
            exp_annotations:
              summary: "A queue of billing is stuck: handler busy. See rmq doctor."
      - eval_time: 21m
        alertname: RocketMQOutboxLate
        exp_alerts:
          - exp_labels: {job: shop, table: outbox}
            exp_annotations:
              summary: "Messages wait in outbox, or no relay can read it."
      - eval_time: 20m
        alertname: RocketMQOutboxParked
        exp_alerts:
          - exp_labels: {job: shop, table: outbox}
            exp_annotations:
              summary: "outbox has messages that will not be sent until you repair them."
      - eval_time: 21m
        alertname: RocketMQTimersOverdue
        exp_alerts:
          - exp_labels: {job: shop, table: outbox}
            exp_annotations:
              summary: "Timers that are due do not reach outbox in time. See the log of the relays."

  # A healthy deployment with the same job hides nothing, and the processes of a broken one raise one alert.
  - interval: 1m
    input_series:
      - series: 'rocketmq_client_outbox_up{job="shop",namespace="prod",instance="a",pod="a",node="a",table="outbox"}'
        values: '0x30'
      - series: 'rocketmq_client_outbox_up{job="shop",namespace="prod",instance="b",pod="b",node="b",table="outbox"}'
        values: '0x30'
      - series: 'rocketmq_client_outbox_up{job="shop",namespace="test",instance="c",table="outbox"}'
        values: '1x30'
      - series: 'rocketmq_client_consumed_messages_total{job="shop",namespace="prod",instance="a",pod="a",node="a",consumer_group="billing",topic="orders",outcome="retry"}'
        values: '0+10x30'
      - series: 'rocketmq_client_consumed_messages_total{job="shop",namespace="test",instance="c",consumer_group="billing",topic="orders",outcome="done"}'
        values: '0+1000x30'
      - series: 'rocketmq_client_sent_messages_total{job="shop",namespace="prod",instance="a",pod="a",node="a",topic="orders",outcome="error"}'
        values: '0+10x30'
      - series: 'rocketmq_client_sent_messages_total{job="shop",namespace="test",instance="c",topic="orders",outcome="ok"}'
        values: '0+1000x30'
      - series: 'rocketmq_client_message_age_seconds{job="shop",namespace="prod",instance="a",pod="a",node="a",consumer_group="billing",topic="orders"}'
        values: '400x30'
      - series: 'rocketmq_client_postponed_messages{job="shop",namespace="test",instance="c",consumer_group="billing",topic="orders"}'
        values: '1x30'
    alert_rule_test:
      - eval_time: 20m
        alertname: RocketMQOutboxLate
        exp_alerts:
          - exp_labels: {namespace: prod, job: shop, table: outbox}
            exp_annotations:
              summary: "Messages wait in outbox, or no relay can read it."
      - eval_time: 20m
        alertname: RocketMQHandlersFail
        exp_alerts:
          - exp_labels: {namespace: prod, job: shop, consumer_group: billing, topic: orders}
            exp_annotations:
              summary: "Most calls of billing for orders fail. The errors are in its log."
      - eval_time: 20m
        alertname: RocketMQSendsFail
        exp_alerts:
          - exp_labels: {namespace: prod, job: shop, topic: orders}
            exp_annotations:
              summary: "Sends to orders fail."
      - eval_time: 20m
        alertname: RocketMQMessagesLate
        exp_alerts:
          - exp_labels: {namespace: prod, job: shop, consumer_group: billing, topic: orders}
            exp_annotations:
              summary: "billing is at messages of orders that are over five minutes old."
      - eval_time: 20m
        alertname: RocketMQMessagesPostponed
        exp_alerts:
          - exp_labels: {namespace: test, job: shop, consumer_group: billing}
            exp_annotations:
              summary: "billing postpones its messages. Repair what its handlers wait for; no message needs a skip."

  # Any label tells deployments apart, and each gets its own alert.
  - interval: 1m
    input_series:
      - series: 'rocketmq_client_consumed_messages_total{job="shop",region="eu",consumer_group="billing",topic="orders",outcome="dropped"}'
        values: '0+1x30'
      - series: 'rocketmq_client_stuck_queues{job="shop",region="eu",consumer_group="billing",topic="orders",reason="handler busy"}'
        values: '1x30'
      - series: 'rocketmq_client_outbox_parked_messages{job="shop",region="eu",table="outbox"}'
        values: '1x30'
      - series: 'rocketmq_client_outbox_timer_lag_seconds{job="shop",region="eu",table="outbox"}'
        values: '400x30'
      - series: 'rocketmq_client_consumed_messages_total{job="shop",region="us",consumer_group="billing",topic="orders",outcome="dropped"}'
        values: '0+1x30'
      - series: 'rocketmq_client_stuck_queues{job="shop",region="us",consumer_group="billing",topic="orders",reason="handler busy"}'
        values: '1x30'
      - series: 'rocketmq_client_outbox_parked_messages{job="shop",region="us",table="outbox"}'
        values: '1x30'
      - series: 'rocketmq_client_outbox_timer_lag_seconds{job="shop",region="us",table="outbox"}'
        values: '400x30'
    alert_rule_test:
      - eval_time: 20m
        alertname: RocketMQMessagesGivenUp
        exp_alerts:
          - exp_labels: {region: eu, job: shop, consumer_group: billing, topic: orders}
            exp_annotations:
              summary: "billing has given up on messages of orders. See rmq dlq list."
          - exp_labels: {region: us, job: shop, consumer_group: billing, topic: orders}
            exp_annotations:
              summary: "billing has given up on messages of orders. See rmq dlq list."
      - eval_time: 20m
        alertname: RocketMQQueueStuck
        exp_alerts:
          - exp_labels: {region: eu, job: shop, consumer_group: billing, topic: orders, reason: handler busy}
            exp_annotations:
              summary: "A queue of billing is stuck: handler busy. See rmq doctor."
          - exp_labels: {region: us, job: shop, consumer_group: billing, topic: orders, reason: handler busy}
            exp_annotations:
              summary: "A queue of billing is stuck: handler busy. See rmq doctor."
      - eval_time: 20m
        alertname: RocketMQOutboxParked
        exp_alerts:
          - exp_labels: {region: eu, job: shop, table: outbox}
            exp_annotations:
              summary: "outbox has messages that will not be sent until you repair them."
          - exp_labels: {region: us, job: shop, table: outbox}
            exp_annotations:
              summary: "outbox has messages that will not be sent until you repair them."
      - eval_time: 20m
        alertname: RocketMQTimersOverdue
        exp_alerts:
          - exp_labels: {region: eu, job: shop, table: outbox}
            exp_annotations:
              summary: "Timers that are due do not reach outbox in time. See the log of the relays."
          - exp_labels: {region: us, job: shop, table: outbox}
            exp_annotations:
              summary: "Timers that are due do not reach outbox in time. See the log of the relays."

  # One of two relays can read the outbox.
  - interval: 1m
    input_series:
      - series: 'rocketmq_client_outbox_up{job="shop",namespace="prod",instance="a",pod="a",node="a",table="outbox"}'
        values: '0x30'
      - series: 'rocketmq_client_outbox_up{job="shop",namespace="prod",instance="b",pod="b",node="b",table="outbox"}'
        values: '1x30'
    alert_rule_test:
      - eval_time: 20m
        alertname: RocketMQOutboxLate
        exp_alerts: []
