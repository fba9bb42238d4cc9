# Alert rules for Prometheus. See ../METRICS.md. alerts_test.yml tests them.
#
# Aggregations drop only the labels of a process (instance, pod, node), so that any other label keeps deployments apart.
# A failed scrape hides a target's series. keep_firing_for prevents that an alert ends then, and fires again as a new one.
groups:
  - name: rocketmq
    rules:
      - alert: RocketMQBrokerDown
        expr: up{job="rocketmq"} == 0
        for: 1m
        annotations:
          summary: "{{ $labels.instance }} does not answer."
      - alert: RocketMQNoMaster
        # A master whose scrape fails still counts while a replica is connected to it.
        expr: |
          sum without (instance, pod, node) (rmqbroker_master) == 0
          unless (
            sum without (instance, pod, node) (last_over_time(rmqbroker_master[1h])) > 0
            and sum without (instance, pod, node) (rmqbroker_master_connected) > 0
          )
        for: 30s
        keep_firing_for: 5m
        annotations:
          summary: "{{ $labels.node_id }} has no master and accepts no messages."
      - alert: RocketMQReplicaUnhealthy
        expr: rmqbroker_master_connected == 0 or rmqbroker_member_healthy == 0
        for: 5m
        keep_firing_for: 5m
        annotations:
          summary: "A replica of {{ $labels.node_id }} does not have all messages."
      - alert: RocketMQDiskFillsUp
        expr: rmqbroker_disk_used_ratio > 0.8
        for: 5m
        keep_firing_for: 5m
        annotations:
          summary: "By default, {{ $labels.instance }} refuses messages at 90%. Apache's broker also deletes unread ones at 85%."
      - alert: RocketMQStoreRefusesMessages
        # increase() needs two samples in its range. The second part is for a counter that is new, or has changed while scrapes failed.
        expr: |
          increase(rmqbroker_store_failures_total[5m]) > 0
          or (
            last_over_time(rmqbroker_store_failures_total[5m]) > 0
            unless last_over_time(rmqbroker_store_failures_total[5m])
              == last_over_time(rmqbroker_store_failures_total[6h] offset 5m)
          )
        annotations:
          summary: "{{ $labels.instance }} could not store messages. See its log."
      - alert: RocketMQStoreDamaged
        expr: rmqbroker_store_damaged_records_total > 0
        keep_firing_for: 5m
        annotations:
          summary: "{{ $labels.instance }} has skipped damaged records. Run rmq store check."
      - alert: RocketMQGroupBehind
        expr: |
          max without (instance, pod, node, node_id, node_type, otel_scope_name, is_system, is_retry) (
            rocketmq_consumer_lag_latency_milliseconds{is_system="false"}
          ) > 300000
        for: 5m
        keep_firing_for: 5m
        annotations:
          summary: "{{ $labels.consumer_group }} is more than 5 minutes behind in {{ $labels.topic }}."
      - alert: RocketMQDeadLetters
        # The counter appears with the first dead letter, which increase() cannot see. The second part is for a counter that is new,
        # or has changed while scrapes failed. The third is for one that a successful scrape lacked, and that a restart has
        # brought to its old value. Its extra minute allows for brokers that put their own timestamps on samples.
        expr: |
          sum without (instance, pod, node, node_id, node_type, otel_scope_name, is_system, topic) (
            increase(rocketmq_send_to_dlq_messages_total[15m]) > 0
            or (
              last_over_time(rocketmq_send_to_dlq_messages_total[15m]) > 0
              unless last_over_time(rocketmq_send_to_dlq_messages_total[15m])
                == last_over_time(rocketmq_send_to_dlq_messages_total[6h] offset 15m)
            )
            or (
              rocketmq_send_to_dlq_messages_total > 0
              and count_over_time(rocketmq_send_to_dlq_messages_total[16m])
                < on (job, instance) group_left () min by (job, instance) (sum_over_time(up[15m]))
            )
          )
        keep_firing_for: 5m
        annotations:
          summary: "{{ $labels.consumer_group }} has new dead letters."
