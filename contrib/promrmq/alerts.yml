# Alert rules for a service. They only use its own metrics; see README.md. alerts_test.yml tests them.
#
# Aggregations drop only the labels of a process (instance, pod, node), so that any other label keeps deployments apart.
# A failed scrape hides a target's series. keep_firing_for prevents that an alert ends then, and fires again as a new one.
groups:
  - name: rocketmq-client
    rules:
      - alert: RocketMQHandlersFail
        expr: |
          sum without (instance, pod, node, outcome) (rate(rocketmq_client_consumed_messages_total{outcome=~"retry|dead-letter|dropped"}[5m]))
            / sum without (instance, pod, node, outcome) (rate(rocketmq_client_consumed_messages_total{outcome=~"done|retry|dead-letter|dropped"}[5m]))
            > 0.5
        for: 5m
        annotations:
          summary: "Most calls of {{ $labels.consumer_group }} for {{ $labels.topic }} fail. The errors are in its log."
      - alert: RocketMQMessagesGivenUp
        # increase() needs two samples in its range. The second part is for a counter that is new, or has changed while
        # scrapes failed. The third is for one that a successful scrape lacked, and that a restart has brought to its old value.
        expr: |
          sum without (instance, pod, node, outcome) (
            increase(rocketmq_client_consumed_messages_total{outcome=~"dead-letter|dropped"}[10m]) > 0
            or (
              last_over_time(rocketmq_client_consumed_messages_total{outcome=~"dead-letter|dropped"}[10m]) > 0
              unless last_over_time(rocketmq_client_consumed_messages_total{outcome=~"dead-letter|dropped"}[10m])
                == last_over_time(rocketmq_client_consumed_messages_total{outcome=~"dead-letter|dropped"}[6h] offset 10m)
            )
            or (
              rocketmq_client_consumed_messages_total{outcome=~"dead-letter|dropped"} > 0
              and count_over_time(rocketmq_client_consumed_messages_total{outcome=~"dead-letter|dropped"}[10m])
                < on (job, instance) group_left () min by (job, instance) (sum_over_time(up[10m]))
            )
          )
        keep_firing_for: 5m
        annotations:
          summary: "{{ $labels.consumer_group }} has given up on messages of {{ $labels.topic }}. See rmq dlq list."
      - alert: RocketMQMessagesPostponed
        expr: sum without (instance, pod, node, topic) (rocketmq_client_postponed_messages) > 0
        for: 5m
        keep_firing_for: 5m
        annotations:
          summary: "{{ $labels.consumer_group }} postpones its messages. Repair what its handlers wait for; no message needs a skip."
      - alert: RocketMQMessagesLate
        expr: |
          max without (instance, pod, node) (rocketmq_client_message_age_seconds) > 300
            unless ignoring (topic) sum without (instance, pod, node, topic) (rocketmq_client_postponed_messages) > 0
        for: 5m
        keep_firing_for: 5m
        annotations:
          summary: "{{ $labels.consumer_group }} is at messages of {{ $labels.topic }} that are over five minutes old."
      - alert: RocketMQQueueStuck
        expr: sum without (instance, pod, node) (rocketmq_client_stuck_queues{reason!="postponed"}) > 0
        for: 2m
        keep_firing_for: 5m
        annotations:
          summary: "A queue of {{ $labels.consumer_group }} is stuck: {{ $labels.reason }}. See rmq doctor."
      - alert: RocketMQSendsFail
        expr: |
          sum without (instance, pod, node, outcome) (rate(rocketmq_client_sent_messages_total{outcome="error"}[5m]))
            / sum without (instance, pod, node, outcome) (rate(rocketmq_client_sent_messages_total[5m]))
            > 0.05
        for: 5m
        annotations:
          summary: "Sends to {{ $labels.topic }} fail."
      - alert: RocketMQOutboxLate
        expr: |
          max without (instance, pod, node) (rocketmq_client_outbox_age_seconds) > 300
            or max without (instance, pod, node) (rocketmq_client_outbox_up) == 0
        for: 5m
        keep_firing_for: 5m
        annotations:
          summary: "Messages wait in {{ $labels.table }}, or no relay can read it."
      - alert: RocketMQOutboxParked
        expr: max without (instance, pod, node) (rocketmq_client_outbox_parked_messages) > 0
        keep_firing_for: 5m
        annotations:
          summary: "{{ $labels.table }} has messages that will not be sent until you repair them."
      - alert: RocketMQTimersOverdue
        # The lag, not the number: while many timers fire, some are overdue for a moment at every scrape.
        expr: max without (instance, pod, node) (rocketmq_client_outbox_timer_lag_seconds) > 60
        for: 5m
        keep_firing_for: 5m
        annotations:
          summary: "Timers that are due do not reach {{ $labels.table }} in time. See the log of the relays."
