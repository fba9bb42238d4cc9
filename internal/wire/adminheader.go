package wire

// TopicRequest is the header of the codes that ask about one topic: 202, 215,
// 217, 300, 351.
type TopicRequest struct {
	Topic string `ext:"topic"`
}

// EncodeExt writes the field.
func (h *TopicRequest) EncodeExt(e *Encoder) { encodeExt(e, h) }

// DecodeExt reads the field.
func (h *TopicRequest) DecodeExt(f *Frame) error { return decodeExt(f, h) }

// Values of TopicConfig.FilterType.
const (
	FilterSingleTag = "SINGLE_TAG"
	FilterMultiTag  = "MULTI_TAG"
)

// CreateTopicRequest is the header of UPDATE_AND_CREATE_TOPIC (17).
type CreateTopicRequest struct {
	Topic        string `ext:"topic"`
	DefaultTopic string `ext:"defaultTopic"`
	ReadQueues   int32  `ext:"readQueueNums"`
	WriteQueues  int32  `ext:"writeQueueNums"`
	Perm         int32  `ext:"perm"`                  // Perm... bits
	FilterType   string `ext:"topicFilterType"`       // FilterSingleTag or FilterMultiTag
	SysFlag      int32  `ext:"topicSysFlag,optional"` // of the topic
	Order        bool   `ext:"order"`
	Attributes   string `ext:"attributes,omitzero"` // 5.x: +key=value,-key
}

// EncodeExt writes the fields.
func (h *CreateTopicRequest) EncodeExt(e *Encoder) { encodeExt(e, h) }

// DecodeExt reads the fields. The filter type must be one of the two.
func (h *CreateTopicRequest) DecodeExt(f *Frame) error {
	err := decodeExt(f, h)
	if err == nil && h.FilterType != FilterSingleTag && h.FilterType != FilterMultiTag {
		return &FieldError{"topicFilterType", "must be SINGLE_TAG or MULTI_TAG"}
	}
	return err
}

// ConsumeStatsRequest is the header of GET_CONSUME_STATS (208).
type ConsumeStatsRequest struct {
	Group     string `ext:"consumerGroup"`
	Topic     string `ext:"topic,omitzero"`     // "": all of the group
	TopicList string `ext:"topicList,omitzero"` // 5.x: several, ; between
}

// EncodeExt writes the fields.
func (h *ConsumeStatsRequest) EncodeExt(e *Encoder) { encodeExt(e, h) }

// DecodeExt reads the fields.
func (h *ConsumeStatsRequest) DecodeExt(f *Frame) error { return decodeExt(f, h) }

// ProducerGroupRequest is the header of GET_PRODUCER_CONNECTION_LIST (204).
type ProducerGroupRequest struct {
	Group string `ext:"producerGroup"`
}

// EncodeExt writes the field.
func (h *ProducerGroupRequest) EncodeExt(e *Encoder) { encodeExt(e, h) }

// DecodeExt reads the field.
func (h *ProducerGroupRequest) DecodeExt(f *Frame) error { return decodeExt(f, h) }

// DeleteGroupRequest is the header of DELETE_SUBSCRIPTIONGROUP (207).
type DeleteGroupRequest struct {
	Group       string
	CleanOffset bool
}

// EncodeExt writes the fields, the last one under the names of 5.x and of 4.9.
func (h *DeleteGroupRequest) EncodeExt(e *Encoder) {
	e.Text("groupName", h.Group)
	e.Bool("cleanOffset", h.CleanOffset)
	e.Bool("removeOffset", h.CleanOffset)
}

// DecodeExt reads the fields.
func (h *DeleteGroupRequest) DecodeExt(f *Frame) error {
	r := fieldReader{f: f}
	*h = DeleteGroupRequest{Group: r.text("groupName"), CleanOffset: f.Bool("cleanOffset") || f.Bool("removeOffset")}
	return r.err
}

// SubscriptionGroupRequest is the header of GET_SUBSCRIPTIONGROUP_CONFIG (352)
// and QUERY_TOPICS_BY_CONSUMER (343).
type SubscriptionGroupRequest struct {
	Group string `ext:"group"`
}

// EncodeExt writes the field.
func (h *SubscriptionGroupRequest) EncodeExt(e *Encoder) { encodeExt(e, h) }

// DecodeExt reads the field.
func (h *SubscriptionGroupRequest) DecodeExt(f *Frame) error { return decodeExt(f, h) }

// BrokerConfigResponse answers GET_BROKER_CONFIG (26); the settings are the body.
type BrokerConfigResponse struct {
	Version string `ext:"version"` // JSON of a DataVersion
}

// EncodeExt writes the field.
func (h *BrokerConfigResponse) EncodeExt(e *Encoder) { encodeExt(e, h) }

// DecodeExt reads the field.
func (h *BrokerConfigResponse) DecodeExt(f *Frame) error { return decodeExt(f, h) }
