package wire

// QueueSegment is the part of a static topic's queue that one physical queue stores. Each move to
// another broker begins a new one. It corresponds to LogicQueueMappingItem.
type QueueSegment struct {
	BrokerName    string
	QueueID       int32
	Start         int64 // its first offset in the physical queue
	LogicalOffset int64 // the offset that clients see for Start; negative during the move
}

// DecodeQueueSegments reads the answer to a GET_TOPIC_CONFIG with the field lo=true. It returns the
// segments of the queues that the broker knows, oldest first, by their ids across all brokers.
func DecodeQueueSegments(b []byte) (map[int32][]QueueSegment, error) {
	r := &jsonReader{b: b}
	queues := map[int32][]QueueSegment{}
	only := func(name string, read func()) {
		r.object(func(k jsonKey) {
			if string(k.text) == name {
				read()
			}
		})
	}
	only("mappingDetail", func() {
		only("hostedQueues", func() {
			r.object(func(k jsonKey) {
				id := int32(k.int64(r))
				r.array(func() { queues[id] = append(queues[id], r.queueSegment()) })
			})
		})
	})
	return queues, r.finish("mapping of a static topic")
}

func (r *jsonReader) queueSegment() (s QueueSegment) {
	r.object(func(k jsonKey) {
		switch string(k.text) {
		case "bname":
			s.BrokerName = r.text()
		case "queueId":
			s.QueueID = r.int32()
		case "startOffset":
			s.Start = r.int64()
		case "logicOffset":
			s.LogicalOffset = r.int64()
		}
	})
	return s
}
