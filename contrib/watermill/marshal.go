package watermillrmq

import (
	"bytes"
	"fmt"
	"maps"
	"net/url"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/gorocketmq/rocketmq"
)

// The envelope is a property, in the form of a URL query, with everything that RocketMQ
// cannot carry as it is.
const (
	envelopeProperty = "WATERMILL"
	uuidField        = "uuid"
	emptyField       = "empty" // the body is a filler, because brokers reject empty ones
	metadataPrefix   = "m."
)

func marshal(topic string, msg *message.Message) *rocketmq.Message {
	m := &rocketmq.Message{Topic: topic, Body: msg.Payload, Properties: make(map[string]string, len(msg.Metadata)+1)}
	var envelope strings.Builder
	envelope.WriteString(uuidField + "=" + url.QueryEscape(msg.UUID))
	if len(m.Body) == 0 {
		m.Body = []byte{0}
		envelope.WriteString("&" + emptyField)
	}
	for k, v := range msg.Metadata {
		if plain(k) && plain(v) && !reserved(k) {
			m.Properties[k] = v
		} else {
			envelope.WriteString("&" + metadataPrefix + url.QueryEscape(k) + "=" + url.QueryEscape(v))
		}
	}
	m.Properties[envelopeProperty] = envelope.String()
	if plain(msg.UUID) && !strings.Contains(msg.UUID, " ") {
		m.Keys = []string{msg.UUID}
	}
	return m
}

// plain reports whether s is safe as the name or value of a property.
func plain(s string) bool {
	return strings.TrimSpace(s) != "" && utf8.ValidString(s) && !strings.ContainsFunc(s, unicode.IsControl)
}

// reserved goes by the form of RocketMQ's own names, because new versions add more of them.
func reserved(name string) bool {
	return strings.HasPrefix(name, "__") || !strings.ContainsFunc(name, unicode.IsLower)
}

func unmarshal(m *rocketmq.MessageView) (*message.Message, error) {
	envelope, err := url.ParseQuery(m.Properties.Get(envelopeProperty))
	if err != nil {
		return nil, fmt.Errorf("watermillrmq: property %s: %w", envelopeProperty, err)
	}
	// Handlers may change the payload, and m is delivered again after a Nack.
	msg := message.NewMessage(m.ID, bytes.Clone(m.Body))
	maps.Copy(msg.Metadata, m.Properties.User())
	delete(msg.Metadata, envelopeProperty)
	for field, values := range envelope {
		switch {
		case field == uuidField:
			msg.UUID = values[0]
		case field == emptyField:
			msg.Payload = nil
		case strings.HasPrefix(field, metadataPrefix):
			msg.Metadata[field[len(metadataPrefix):]] = values[0]
		}
	}
	return msg, nil
}
