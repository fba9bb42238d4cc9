# Alert rules for Prometheus. See ../METRICS.md.
groups:
  - name: rocketmq
    rules:
      - alert: RocketMQBrokerDown
        expr: up{job="rocketmq"} == 0
        for: 1m
        annotations:
          summary: "{{ $labels.instance }} does not answer."
      - alert: RocketMQNoMaster
        expr: sum by (cluster, node_id) (rmqbroker_master) == 0
        for: 30s
        annotations:
          summary: "{{ $labels.node_id }} has no master and accepts no messages."
      - alert: RocketMQReplicaUnhealthy
        expr: rmqbroker_master_connected == 0 or rmqbroker_member_healthy == 0
        for: 5m
        annotations:
          summary: "A replica of {{ $labels.node_id }} does not have all messages."
      - alert: RocketMQDiskFillsUp
        expr: rmqbroker_disk_used_ratio > 0.8
        for: 5m
        annotations:
          summary: "By default, {{ $labels.instance }} deletes messages early at 85% and refuses new ones at 90%."
      - alert: RocketMQStoreRefusesMessages
        expr: increase(rmqbroker_store_failures_total[5m]) > 0
        annotations:
          summary: "{{ $labels.instance }} could not store messages. See its log."
      - alert: RocketMQStoreDamaged
        expr: rmqbroker_store_damaged_records_total > 0
        annotations:
          summary: "{{ $labels.instance }} has skipped damaged records. Run rmq store check."
      - alert: RocketMQGroupBehind
        expr: max by (cluster, consumer_group, topic) (rocketmq_consumer_lag_latency_milliseconds{is_system="false"}) > 300000
        for: 5m
        annotations:
          summary: "{{ $labels.consumer_group }} is more than 5 minutes behind in {{ $labels.topic }}."
      - alert: RocketMQDeadLetters
        expr: sum by (cluster, consumer_group) (increase(rocketmq_send_to_dlq_messages_total[15m])) > 0
        annotations:
          summary: "{{ $labels.consumer_group }} has new dead letters."
