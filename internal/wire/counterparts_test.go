package wire

import (
	"bytes"
	"compress/zlib"
	"encoding/binary"
	"fmt"
	"strconv"
)

// The other halves of codecs of which the client and the servers need only one. With them, the
// tests compare that one with what Apache has recorded.

// DecodeAssignments reads the body.
func DecodeAssignments(b []byte) (Assignments, error) {
	r := jsonReader{b: b}
	var d Assignments
	r.object(func(k jsonKey) {
		if string(k.text) != "messageQueueAssignments" || r.null() {
			return
		}
		d.Known = true
		r.array(func() {
			var a Assignment
			r.object(func(k jsonKey) {
				switch string(k.text) {
				case "attachments":
					a.Attachments = r.textMap()
				case "messageQueue":
					a.Queue = r.queue()
				case "mode":
					a.Mode = r.text()
				}
			})
			d.List = append(d.List, a)
		})
	})
	return d, r.finish("assignments")
}

// DecodeTopicList reads the body.
func DecodeTopicList(b []byte) (TopicList, error) {
	r := jsonReader{b: b}
	var d TopicList
	r.object(func(k jsonKey) {
		switch string(k.text) {
		case "brokerAddr":
			d.BrokerAddr = r.text()
		case "topicList":
			d.Topics = r.texts()
		}
	})
	return d, r.finish("topic list")
}

// DecodeConsumeDirectlyResult reads the body. The official Go client writes the
// result as a number.
func DecodeConsumeDirectlyResult(b []byte) (ConsumeDirectlyResult, error) {
	r := jsonReader{b: b}
	var d ConsumeDirectlyResult
	r.object(func(k jsonKey) {
		switch string(k.text) {
		case "order":
			d.Order = r.bool()
		case "autoCommit":
			d.AutoCommit = r.bool()
		case "consumeResult":
			d.Result = resultName(r.text())
		case "remark":
			d.Remark = r.text()
		case "spentTimeMills":
			d.SpentMillis = r.int64()
		}
	})
	return d, r.finish("consume result")
}

func resultName(s string) string {
	names := [...]string{ResultSuccess, ResultLater, ResultRollback, ResultCommit, ResultException, ResultReturnNull}
	if n, err := strconv.Atoi(s); err == nil && n >= 0 && n < len(names) {
		return names[n]
	}
	return s
}

// DecodeProducerConnection reads the body.
func DecodeProducerConnection(b []byte) (ProducerConnection, error) {
	return decodeBody[ProducerConnection](b, "producer connections")
}

// EncodeV1Ext writes the long names of codes 10 and 324.
func (h *SendRequest) EncodeV1Ext(e *Encoder) {
	e.Bytes("producerGroup", h.Group)
	e.Bytes("topic", h.Topic)
	e.Bytes("defaultTopic", h.DefaultTopic)
	e.Int("defaultTopicQueueNums", int64(h.DefaultTopicQueues))
	e.Int("queueId", int64(h.QueueID))
	e.Int("sysFlag", int64(h.SysFlag))
	e.Int("bornTimestamp", h.BornTime)
	e.Int("flag", int64(h.Flag))
	optBytes(e, "properties", h.Properties)
	e.Int("reconsumeTimes", int64(h.ReconsumeTimes))
	e.Bool("unitMode", h.UnitMode)
	if h.MaxReconsumeTimes != 0 {
		e.Int("maxReconsumeTimes", int64(h.MaxReconsumeTimes))
	}
	e.Bool("batch", h.Batch)
	optBytes(e, "bname", h.BrokerName)
}

// AppendCompressed appends the compressed form, which lacks Order and SysFlag of the
// topics.
func (d *RegisterBrokerBody) AppendCompressed(dst []byte) []byte {
	out := bytes.NewBuffer(dst)
	z := zlib.NewWriter(out)
	_, _ = z.Write(d.appendInflated(nil)) // a Buffer does not fail
	_ = z.Close()
	return out.Bytes()
}

// appendInflated appends what is compressed: texts with a length in front.
func (d *RegisterBrokerBody) appendInflated(b []byte) []byte {
	b = appendSized(b, d.Version.AppendJSON)
	b = binary.BigEndian.AppendUint32(b, uint32(len(d.Topics)))
	for _, name := range sortedKeys(d.Topics) {
		t := d.Topics[name]
		b = appendSized(b, t.appendText)
	}
	b = appendSized(b, func(b []byte) []byte {
		w := jsonWriter{b: b}
		w.open('[')
		for _, s := range d.FilterServers {
			w.sep()
			w.quote(s)
		}
		w.close(']')
		return w.b
	})
	return binary.BigEndian.AppendUint32(b, 0) // static topics
}

func appendSized(b []byte, f func([]byte) []byte) []byte {
	at := len(b)
	b = f(append(b, 0, 0, 0, 0))
	binary.BigEndian.PutUint32(b[at:], uint32(len(b)-at-4))
	return b
}

// appendText appends the topic as one line, the way TopicConfig.encode does.
func (d *TopicConfig) appendText(b []byte) []byte {
	b = fmt.Appendf(b, "%s %d %d %d %s ", d.Name, d.ReadQueues, d.WriteQueues, d.Perm, orSingleTag(d.FilterType))
	w := jsonWriter{b: b}
	w.open('{')
	for _, k := range sortedKeys(d.Attributes) {
		w.textKey(k)
		w.quote(d.Attributes[k])
	}
	w.close('}')
	return w.b
}
