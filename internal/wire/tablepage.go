package wire

// Tables of topics and groups can be fetched in pages. Brokers of Apache do that from 5.3.4 on;
// older ones ignore the fields and return everything.

// TopicPageRequest is the header of GET_ALL_TOPIC_CONFIG (21). The zero value asks for all topics.
type TopicPageRequest struct {
	First   int32  `ext:"topicSeq,optional"`    // number of the first topic, in the order of their names
	Max     int32  `ext:"maxTopicNum,optional"` // 0: no limit
	Version string `ext:"dataVersion,omitzero"` // JSON of the DataVersion of the page before. If it has changed, the first page is returned
}

// EncodeExt writes the fields.
func (h *TopicPageRequest) EncodeExt(e *Encoder) { encodeExt(e, h) }

// DecodeExt reads the fields.
func (h *TopicPageRequest) DecodeExt(f *Frame) error { return decodeExt(f, h) }

// TopicPageResponse answers code 21.
type TopicPageResponse struct {
	Total int32 `ext:"totalTopicNum,omitzero"` // number of topics in the table; 0: the body has all of them
}

// EncodeExt writes the field.
func (h *TopicPageResponse) EncodeExt(e *Encoder) { encodeExt(e, h) }

// DecodeExt reads the field.
func (h *TopicPageResponse) DecodeExt(f *Frame) error { return decodeExt(f, h) }

// GroupPageRequest is the header of GET_ALL_SUBSCRIPTIONGROUP_CONFIG (201). Its fields are those of
// [TopicPageRequest].
type GroupPageRequest struct {
	First   int32  `ext:"groupSeq,optional"`
	Max     int32  `ext:"maxGroupNum,optional"`
	Version string `ext:"dataVersion,omitzero"`
}

// EncodeExt writes the fields.
func (h *GroupPageRequest) EncodeExt(e *Encoder) { encodeExt(e, h) }

// DecodeExt reads the fields.
func (h *GroupPageRequest) DecodeExt(f *Frame) error { return decodeExt(f, h) }

// GroupPageResponse answers code 201.
type GroupPageResponse struct {
	Total int32 `ext:"totalGroupNum,omitzero"` // number of groups in the table; 0: the body has all of them
}

// EncodeExt writes the field.
func (h *GroupPageResponse) EncodeExt(e *Encoder) { encodeExt(e, h) }

// DecodeExt reads the field.
func (h *GroupPageResponse) DecodeExt(f *Frame) error { return decodeExt(f, h) }
