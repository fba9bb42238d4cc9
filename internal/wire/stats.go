package wire

// TopicOffset contains the offsets of a queue.
type TopicOffset struct {
	MinOffset  int64 `body:"minOffset"`
	MaxOffset  int64 `body:"maxOffset"`           // of the next message
	LastUpdate int64 `body:"lastUpdateTimestamp"` // ms since 1970, when the last message was stored; 0: never
}

// TopicStats is the body of GET_TOPIC_STATS_INFO (202).
type TopicStats struct {
	Offsets map[MessageQueue]TopicOffset `body:"offsetTable"`
	PutTPS  float64                      `body:"topicPutTps"` // 5.x
}

// AppendJSON appends the body.
func (d *TopicStats) AppendJSON(dst []byte) []byte { return appendBody(dst, d) }

// DecodeTopicStats reads the body.
func DecodeTopicStats(b []byte) (TopicStats, error) {
	return decodeBody[TopicStats](b, "topic stats")
}

// OffsetWrapper contains the progress of a group in a queue.
type OffsetWrapper struct {
	BrokerOffset   int64 `body:"brokerOffset"`            // of the next message
	ConsumerOffset int64 `body:"consumerOffset"`          // of the next one to consume
	PullOffset     int64 `body:"pullOffset"`              // 5.x
	LastTimestamp  int64 `body:"lastTimestamp"`           // ms since 1970, store time of the last consumed message
	Unacknowledged int64 `body:"unacknowledged,omitzero"` // popped messages before ConsumerOffset; not Apache's, and left out if 0
}

// ConsumeStats is the body of GET_CONSUME_STATS (208).
type ConsumeStats struct {
	TPS     float64                        `body:"consumeTps"`
	Offsets map[MessageQueue]OffsetWrapper `body:"offsetTable"`
}

// AppendJSON appends the body.
func (d *ConsumeStats) AppendJSON(dst []byte) []byte { return appendBody(dst, d) }

// DecodeConsumeStats reads the body.
func DecodeConsumeStats(b []byte) (ConsumeStats, error) {
	return decodeBody[ConsumeStats](b, "consume stats")
}

// Connection is one client of a group.
type Connection struct {
	ClientID   string `body:"clientId"`
	ClientAddr string `body:"clientAddr"` // ip:port
	Language   string `body:"language,omitzero"`
	Version    int32  `body:"version"`
}

// ConsumerConnection is the body of GET_CONSUMER_CONNECTION_LIST (203).
type ConsumerConnection struct {
	Connections   []Connection            `body:"connectionSet"`
	Subscriptions map[string]Subscription `body:"subscriptionTable"` // by topic
	ConsumeType   string                  `body:"consumeType,omitzero"`
	Model         string                  `body:"messageModel,omitzero"`
	From          string                  `body:"consumeFromWhere,omitzero"`
}

// AppendJSON appends the body.
func (d *ConsumerConnection) AppendJSON(dst []byte) []byte { return appendBody(dst, d) }

// DecodeConsumerConnection reads the body.
func DecodeConsumerConnection(b []byte) (ConsumerConnection, error) {
	return decodeBody[ConsumerConnection](b, "consumer connections")
}

// ProducerConnection is the body of GET_PRODUCER_CONNECTION_LIST (204).
type ProducerConnection struct {
	Connections []Connection `body:"connectionSet"`
}

// AppendJSON appends the body.
func (d *ProducerConnection) AppendJSON(dst []byte) []byte { return appendBody(dst, d) }
