package wire

// GroupTopicRequest is the header of QUERY_CONSUME_TIME_SPAN (303) and
// QUERY_SUBSCRIPTION_BY_CONSUMER (345).
type GroupTopicRequest struct{ Group, Topic string }

// EncodeExt writes the fields.
func (h *GroupTopicRequest) EncodeExt(e *Encoder) {
	e.Text("group", h.Group)
	e.Text("topic", h.Topic)
}

// DecodeExt reads the fields.
func (h *GroupTopicRequest) DecodeExt(f *Frame) error {
	r := fieldReader{f: f}
	*h = GroupTopicRequest{Group: r.text("group"), Topic: r.text("topic")}
	return r.err
}

// GroupSubscription is the body of QUERY_SUBSCRIPTION_BY_CONSUMER (345).
type GroupSubscription struct {
	Group, Topic string
	Subscription *Subscription // nil: no member subscribes to the topic
}

// AppendJSON appends the body.
func (d *GroupSubscription) AppendJSON(dst []byte) []byte {
	w := jsonWriter{b: dst}
	w.open('{')
	w.text("group", d.Group)
	w.optSubscription(d.Subscription)
	w.text("topic", d.Topic)
	w.close('}')
	return w.b
}

// DecodeGroupSubscription decodes the body.
func DecodeGroupSubscription(b []byte) (GroupSubscription, error) {
	r := jsonReader{b: b}
	var d GroupSubscription
	r.object(func(k jsonKey) {
		switch string(k.text) {
		case "group":
			d.Group = r.text()
		case "topic":
			d.Topic = r.text()
		case "subscriptionData":
			d.Subscription = new(r.subscription())
		}
	})
	return d, r.finish("subscription of a group")
}

func (w *jsonWriter) optSubscription(s *Subscription) {
	if s != nil {
		w.key("subscriptionData")
		w.subscription(s)
	}
}

// GroupForbiddenRequest is the header of UPDATE_AND_GET_GROUP_FORBIDDEN (353).
type GroupForbiddenRequest struct {
	Group, Topic string
	Change       bool // otherwise the request only asks
	Readable     bool
}

// DecodeExt reads the fields.
func (h *GroupForbiddenRequest) DecodeExt(f *Frame) error {
	r := fieldReader{f: f}
	*h = GroupForbiddenRequest{Group: r.text("group"), Topic: r.text("topic"), Change: r.has("readable"), Readable: f.Bool("readable")}
	return r.err
}

// GroupForbidden is the body of UPDATE_AND_GET_GROUP_FORBIDDEN (353).
type GroupForbidden struct {
	Group, Topic string
	Readable     bool
}

// AppendJSON appends the body.
func (d *GroupForbidden) AppendJSON(dst []byte) []byte {
	w := jsonWriter{b: dst}
	w.open('{')
	w.text("group", d.Group)
	w.bool("readable", d.Readable)
	w.text("topic", d.Topic)
	w.close('}')
	return w.b
}

// ProducerInfo is one member of a producer group.
type ProducerInfo struct {
	Connection
	LastHeartbeat int64 // ms since 1970
}

// ProducerTable is the body of GET_ALL_PRODUCER_INFO (328).
type ProducerTable struct{ Groups map[string][]ProducerInfo }

// AppendJSON appends the body.
func (d *ProducerTable) AppendJSON(dst []byte) []byte {
	w := jsonWriter{b: dst}
	w.open('{')
	w.key("data")
	w.open('{')
	for _, group := range sortedKeys(d.Groups) {
		w.textKey(group)
		w.open('[')
		for _, p := range d.Groups[group] {
			w.item('{')
			w.text("clientId", p.ClientID)
			w.optText("language", p.Language)
			w.int("lastUpdateTimestamp", p.LastHeartbeat)
			w.text("remoteIP", "/"+p.ClientAddr) // as Java prints a socket address
			w.int("version", int64(p.Version))
			w.close('}')
		}
		w.close(']')
	}
	w.close('}')
	w.close('}')
	return w.b
}
