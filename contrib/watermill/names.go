package watermillrmq

import (
	"crypto/sha256"
	"encoding/hex"
	"strings"
)

const (
	maxTopic    = 127
	maxReadable = 64 // leaves room for the hash, a namespace and the prefix of retry topics
)

// TopicName returns the RocketMQ topic of a Watermill topic. A name that RocketMQ allows
// is unchanged. In others, such as "orders.created", illegal characters become underscores
// and a hash is appended, so that different topics stay apart.
func TopicName(topic string) string {
	if len(topic) <= maxTopic && strings.Map(legal, topic) == topic {
		return topic
	}
	return derive(topic)
}

// GroupName returns the RocketMQ group with which a consumer group reads a Watermill topic.
// Each topic has its own, because members of a RocketMQ group that subscribe to different
// topics lose messages.
func GroupName(group, topic string) string {
	return derive(group + "\x00" + topic)
}

func derive(name string) string {
	readable := strings.Map(legal, name)
	sum := sha256.Sum256([]byte(name))
	return readable[:min(len(readable), maxReadable)] + "-" + hex.EncodeToString(sum[:6])
}

func legal(r rune) rune {
	if 'a' <= r && r <= 'z' || 'A' <= r && r <= 'Z' || '0' <= r && r <= '9' || strings.ContainsRune("-%|", r) {
		return r
	}
	return '_'
}
