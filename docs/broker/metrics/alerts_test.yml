# Run with: promtool test rules alerts_test.yml
rule_files: [alerts.yml]
evaluation_interval: 15s
tests:
  # One scrape of the master fails.
  - interval: 1m
    input_series:
      - series: 'up{job="rocketmq",instance="a"}'
        values: '1x29 0 1x30'
      - series: 'rmqbroker_master{job="rocketmq",instance="a",cluster="C",node_id="broker-a"}'
        values: '1x29 stale 1x30'
      - series: 'rmqbroker_master{job="rocketmq",instance="b",cluster="C",node_id="broker-a"}'
        values: '0x60'
      - series: 'rmqbroker_master_connected{job="rocketmq",instance="b",cluster="C",node_id="broker-a"}'
        values: '1x60'
      - series: 'rocketmq_send_to_dlq_messages_total{job="rocketmq",instance="a",cluster="C",node_id="broker-a",consumer_group="billing",topic="orders",is_system="false"}'
        values: '1x29 stale 1x30'
      - series: 'rmqbroker_store_failures_total{job="rocketmq",instance="a",cluster="C",node_id="broker-a"}'
        values: '1x29 stale 1x30'
    alert_rule_test:
      - eval_time: 30m45s
        alertname: RocketMQBrokerDown
        exp_alerts: []
      - eval_time: 30m45s
        alertname: RocketMQNoMaster
        exp_alerts: []
      - eval_time: 31m
        alertname: RocketMQDeadLetters
        exp_alerts: []
      - eval_time: 45m
        alertname: RocketMQDeadLetters
        exp_alerts: []
      - eval_time: 31m
        alertname: RocketMQStoreRefusesMessages
        exp_alerts: []
      - eval_time: 35m
        alertname: RocketMQStoreRefusesMessages
        exp_alerts: []

  # The master dies.
  - interval: 1m
    input_series:
      - series: 'up{job="rocketmq",instance="a"}'
        values: '1x29 0x9'
      - series: 'rmqbroker_master{job="rocketmq",instance="a",cluster="C",node_id="broker-a"}'
        values: '1x29 stale'
      - series: 'rmqbroker_master{job="rocketmq",instance="b",cluster="C",node_id="broker-a"}'
        values: '0x39'
      - series: 'rmqbroker_master_connected{job="rocketmq",instance="b",cluster="C",node_id="broker-a"}'
        values: '1x29 0x9'
    alert_rule_test:
      - eval_time: 30m30s
        alertname: RocketMQNoMaster
        exp_alerts:
          - exp_labels: {job: rocketmq, cluster: C, node_id: broker-a}
            exp_annotations:
              summary: "broker-a has no master and accepts no messages."
      - eval_time: 31m
        alertname: RocketMQBrokerDown
        exp_alerts:
          - exp_labels: {job: rocketmq, instance: a}
            exp_annotations:
              summary: "a does not answer."

  # The master stops serving, although its replica is connected.
  - interval: 1m
    input_series:
      - series: 'rmqbroker_master{job="rocketmq",instance="a",cluster="C",node_id="broker-a"}'
        values: '1x29 0x9'
      - series: 'rmqbroker_master{job="rocketmq",instance="b",cluster="C",node_id="broker-a"}'
        values: '0x39'
      - series: 'rmqbroker_master_connected{job="rocketmq",instance="b",cluster="C",node_id="broker-a"}'
        values: '1x39'
    alert_rule_test:
      - eval_time: 30m30s
        alertname: RocketMQNoMaster
        exp_alerts:
          - exp_labels: {job: rocketmq, cluster: C, node_id: broker-a}
            exp_annotations:
              summary: "broker-a has no master and accepts no messages."

  # Deployments with the same names of cluster and broker stay apart.
  - interval: 1m
    input_series:
      - series: 'rmqbroker_master{job="rocketmq",instance="a",cluster="C",node_id="broker-a",namespace="prod"}'
        values: '0x30'
      - series: 'rmqbroker_master{job="rocketmq",instance="b",cluster="C",node_id="broker-a",namespace="test"}'
        values: '1x30'
      - series: 'rocketmq_consumer_lag_latency_milliseconds{job="rocketmq",instance="a",cluster="C",node_id="broker-a",consumer_group="billing",topic="orders",is_system="false",namespace="prod"}'
        values: '400000x30'
      - series: 'rocketmq_consumer_lag_latency_milliseconds{job="rocketmq",instance="b",cluster="C",node_id="broker-a",consumer_group="billing",topic="orders",is_system="false",namespace="test"}'
        values: '0x30'
      - series: 'rocketmq_send_to_dlq_messages_total{job="rocketmq",instance="a",cluster="C",node_id="broker-a",consumer_group="billing",topic="orders",is_system="false",namespace="prod"}'
        values: '0+1x30'
      - series: 'rocketmq_send_to_dlq_messages_total{job="rocketmq",instance="b",cluster="C",node_id="broker-a",consumer_group="billing",topic="orders",is_system="false",namespace="test"}'
        values: '0+1x30'
    alert_rule_test:
      - eval_time: 20m
        alertname: RocketMQNoMaster
        exp_alerts:
          - exp_labels: {namespace: prod, job: rocketmq, cluster: C, node_id: broker-a}
            exp_annotations:
              summary: "broker-a has no master and accepts no messages."
      - eval_time: 20m
        alertname: RocketMQGroupBehind
        exp_alerts:
          - exp_labels: {namespace: prod, job: rocketmq, cluster: C, consumer_group: billing, topic: orders}
            exp_annotations:
              summary: "billing is more than 5 minutes behind in orders."
      - eval_time: 20m
        alertname: RocketMQDeadLetters
        exp_alerts:
          - exp_labels: {namespace: prod, job: rocketmq, cluster: C, consumer_group: billing}
            exp_annotations:
              summary: "billing has new dead letters."
          - exp_labels: {namespace: test, job: rocketmq, cluster: C, consumer_group: billing}
            exp_annotations:
              summary: "billing has new dead letters."

  # The first dead letter of a group.
  - interval: 1m
    input_series:
      - series: 'up{job="rocketmq",instance="a"}'
        values: '1x60'
      - series: 'rocketmq_send_to_dlq_messages_total{job="rocketmq",instance="a",cluster="C",node_id="broker-a",consumer_group="billing",topic="orders",is_system="false"}'
        values: '_x30 1x30'
    alert_rule_test:
      - eval_time: 29m
        alertname: RocketMQDeadLetters
        exp_alerts: []
      - eval_time: 31m
        alertname: RocketMQDeadLetters
        exp_alerts:
          - exp_labels: {job: rocketmq, cluster: C, consumer_group: billing}
            exp_annotations:
              summary: "billing has new dead letters."
      - eval_time: 55m
        alertname: RocketMQDeadLetters
        exp_alerts: []

  # A restart resets the counters. Later, a dead letter brings one to its old value.
  - interval: 1m
    input_series:
      - series: 'up{job="rocketmq",instance="a"}'
        values: '1x29 0 1x50'
      - series: 'rocketmq_send_to_dlq_messages_total{job="rocketmq",instance="a",cluster="C",node_id="broker-a",consumer_group="billing",topic="orders",is_system="false"}'
        values: '1x29 stale _x19 1x30'
      - series: 'rmqbroker_store_failures_total{job="rocketmq",instance="a",cluster="C",node_id="broker-a"}'
        values: '3x29 stale 0x50'
    alert_rule_test:
      - eval_time: 32m
        alertname: RocketMQStoreRefusesMessages
        exp_alerts: []
      - eval_time: 32m
        alertname: RocketMQDeadLetters
        exp_alerts: []
      - eval_time: 49m
        alertname: RocketMQDeadLetters
        exp_alerts: []
      - eval_time: 51m
        alertname: RocketMQDeadLetters
        exp_alerts:
          - exp_labels: {job: rocketmq, cluster: C, consumer_group: billing}
            exp_annotations:
              summary: "billing has new dead letters."
      - eval_time: 75m
        alertname: RocketMQDeadLetters
        exp_alerts: []

  # Scrapes fail for an hour, and nothing happens.
  - interval: 1m
    input_series:
      - series: 'up{job="rocketmq",instance="a"}'
        values: '1x29 0x59 1x30'
      - series: 'rocketmq_send_to_dlq_messages_total{job="rocketmq",instance="a",cluster="C",node_id="broker-a",consumer_group="billing",topic="orders",is_system="false"}'
        values: '1x29 stale _x59 1x30'
      - series: 'rmqbroker_store_failures_total{job="rocketmq",instance="a",cluster="C",node_id="broker-a"}'
        values: '1x29 stale _x59 1x30'
    alert_rule_test:
      - eval_time: 91m
        alertname: RocketMQDeadLetters
        exp_alerts: []
      - eval_time: 91m
        alertname: RocketMQStoreRefusesMessages
        exp_alerts: []

  # Counters grow while scrapes fail.
  - interval: 1m
    input_series:
      - series: 'up{job="rocketmq",instance="a"}'
        values: '1x29 0x59 1x30'
      - series: 'rocketmq_send_to_dlq_messages_total{job="rocketmq",instance="a",cluster="C",node_id="broker-a",consumer_group="billing",topic="orders",is_system="false"}'
        values: '1x29 stale _x59 2x30'
      - series: 'rmqbroker_store_failures_total{job="rocketmq",instance="a",cluster="C",node_id="broker-a"}'
        values: '1x29 stale _x59 2x30'
    alert_rule_test:
      - eval_time: 91m
        alertname: RocketMQDeadLetters
        exp_alerts:
          - exp_labels: {job: rocketmq, cluster: C, consumer_group: billing}
            exp_annotations:
              summary: "billing has new dead letters."
      - eval_time: 91m
        alertname: RocketMQStoreRefusesMessages
        exp_alerts:
          - exp_labels: {job: rocketmq, cluster: C, node_id: broker-a, instance: a}
            exp_annotations:
              summary: "a could not store messages. See its log."
      - eval_time: 115m
        alertname: RocketMQDeadLetters
        exp_alerts: []
      - eval_time: 115m
        alertname: RocketMQStoreRefusesMessages
        exp_alerts: []

  # One scrape fails while alerts fire. They go on.
  - interval: 1m
    input_series:
      - series: 'rmqbroker_master{job="rocketmq",instance="a",cluster="C",node_id="broker-a"}'
        values: '0x19 stale 0x9'
      - series: 'rmqbroker_master_connected{job="rocketmq",instance="a",cluster="C",node_id="broker-a"}'
        values: '0x19 stale 0x9'
      - series: 'rmqbroker_disk_used_ratio{job="rocketmq",instance="a",cluster="C",node_id="broker-a"}'
        values: '0.9x19 stale 0.9x9'
      - series: 'rmqbroker_store_damaged_records_total{job="rocketmq",instance="a",cluster="C",node_id="broker-a"}'
        values: '1x19 stale 1x9'
      - series: 'rocketmq_consumer_lag_latency_milliseconds{job="rocketmq",instance="a",cluster="C",node_id="broker-a",consumer_group="billing",topic="orders",is_system="false"}'
        values: '400000x19 stale 400000x9'
    alert_rule_test:
      - eval_time: 20m
        alertname: RocketMQNoMaster
        exp_alerts:
          - exp_labels: {job: rocketmq, cluster: C, node_id: broker-a}
            exp_annotations:
              summary: "broker-a has no master and accepts no messages."
      - eval_time: 20m
        alertname: RocketMQReplicaUnhealthy
        exp_alerts:
          - exp_labels: {job: rocketmq, cluster: C, node_id: broker-a, instance: a}
            exp_annotations:
              summary: "A replica of broker-a does not have all messages."
      - eval_time: 20m
        alertname: RocketMQDiskFillsUp
        exp_alerts:
          - exp_labels: {job: rocketmq, cluster: C, node_id: broker-a, instance: a}
            exp_annotations:
              summary: "By default, a refuses messages at 90%. Apache's broker also deletes unread ones at 85%."
      - eval_time: 20m
        alertname: RocketMQStoreDamaged
        exp_alerts:
          - exp_labels: {job: rocketmq, cluster: C, node_id: broker-a, instance: a}
            exp_annotations:
              summary: "a has skipped damaged records. Run rmq store check."
      - eval_time: 20m
        alertname: RocketMQGroupBehind
        exp_alerts:
          - exp_labels: {job: rocketmq, cluster: C, consumer_group: billing, topic: orders}
            exp_annotations:
              summary: "billing is more than 5 minutes behind in orders."
