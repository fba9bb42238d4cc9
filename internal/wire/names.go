package wire

import (
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
)

// Prefixes and names of system topics and groups.
const (
	RetryPrefix       = "%RETRY%"
	DLQPrefix         = "%DLQ%"
	SystemTopicPrefix = "rmq_sys_"
	SystemGroupPrefix = "CID_RMQ_SYS_"
	replySuffix       = "_REPLY_TOPIC"

	TopicDefault      = "TBW102" // template of topics created on first use
	TopicSchedule     = "SCHEDULE_TOPIC_XXXX"
	TopicBenchmark    = "BenchmarkTest"
	TopicHalf         = "RMQ_SYS_TRANS_HALF_TOPIC"
	TopicOpHalf       = "RMQ_SYS_TRANS_OP_HALF_TOPIC"
	TopicTrace        = "RMQ_SYS_TRACE_TOPIC"
	TopicTranCheckMax = "TRANS_CHECK_MAX_TIME_TOPIC"
	TopicSelfTest     = "SELF_TEST_TOPIC"
	TopicOffsetMoved  = "OFFSET_MOVED_EVENT"
	TopicCheckpoint   = "CHECKPOINT_TOPIC"
	TopicTimer        = "rmq_sys_wheel_timer"
	TopicJournal      = "rmq_sys_journal" // the metadata of an elected group; Apache has no such topic
	GroupDefaultProd  = "DEFAULT_PRODUCER"
	GroupGoProducer   = "GO_PRODUCER" // the default of this SDK
	GroupDefaultCons  = "DEFAULT_CONSUMER"
	GroupRevive       = "CID_RMQ_SYS_REVIVE_GROUP" // reads the checkpoints of POP
	GroupTools        = "TOOLS_CONSUMER"           // administration tools read messages with it
	GroupInnerProd    = "CLIENT_INNER_PRODUCER"    // for sends that belong to no producer
	GroupPing         = "ping"                     // has no members; our clients use it to probe a broker
)

// MaxQueues is the largest number of queues that a topic may have at a broker.
// Apache has no limit, but every queue costs files.
const MaxQueues = 1 << 16

// NamespaceOrderTopic is the namespace in a name server's key-value configuration
// that holds, by topic, the queues of each broker for topics with a global order.
const NamespaceOrderTopic = "ORDER_TOPIC_CONFIG"

// MarkQueue returns the queue, which no topic has, in which a group commits its mark for a real one: the
// identity of the last message that it has pulled. Only this SDK uses it.
func MarkQueue(id int32) int32 { return MaxQueues + id }

// FinishedWords limits the numbers in which a group lists the finished messages of a queue.
const FinishedWords = 256

// FinishedQueue returns the queue, which no topic has, in which a group commits one of these numbers. Only this SDK uses it.
func FinishedQueue(id int32, word int) int32 { return int32(2+word)*MaxQueues + id }

// LastCallQueue returns a queue, which no topic has, in which a group records a call for a popped message. Only this SDK uses it.
func LastCallQueue(slot uint8) int32 { return FinishedQueue(int32(slot), FinishedWords) }

// IsSpareQueue reports whether an id is a result of [MarkQueue], [FinishedQueue] or [LastCallQueue]. What is committed there is no offset.
func IsSpareQueue(id int32) bool { return id >= MaxQueues && id <= LastCallQueue(math.MaxUint8) }

// NamespaceForgotten is the namespace in a name server's key-value configuration that has the notes
// of admin.Client.ForgetBroker. Only this SDK uses it.
const NamespaceForgotten = "RMQ_FORGOTTEN_BROKERS"

// Limits of names, in bytes (they are ASCII).
const (
	MaxTopicName = 127
	MaxGroupName = 120 // so that its retry topic is a topic
)

// ErrName is wrapped by every error about the name of a topic or group.
var ErrName = errors.New("illegal name")

// RetryTopic returns the retry topic of a group.
func RetryTopic(group string) string { return RetryPrefix + group }

// DLQTopic returns the dead-letter topic of a group.
func DLQTopic(group string) string { return DLQPrefix + group }

// DiscardTopic returns the topic in which package admin marks a group's dead letters as discarded. It
// begins with the group, so namespaces and permissions for a prefix cover it.
func DiscardTopic(group string) string { return group + "%DISCARDED" }

// ReplyTopic returns the topic for the reply messages of a cluster.
func ReplyTopic(cluster string) string { return cluster + replySuffix }

// IsReplyTopic reports whether topic is named like the reply topic of a cluster.
func IsReplyTopic(topic string) bool { return strings.HasSuffix(topic, replySuffix) }

// IsRetryTopic reports whether topic is the retry topic of some group.
func IsRetryTopic(topic string) bool { return strings.HasPrefix(topic, RetryPrefix) }

// IsDLQTopic reports whether topic holds the dead letters of some group.
func IsDLQTopic(topic string) bool { return strings.HasPrefix(topic, DLQPrefix) }

// GroupOfRetryTopic returns the group of a retry topic, "" for any other topic.
func GroupOfRetryTopic(topic string) string {
	if !IsRetryTopic(topic) {
		return ""
	}
	return topic[len(RetryPrefix):]
}

// IsSystemTopic reports whether a topic belongs to the system. Administrators cannot create or
// delete these.
func IsSystemTopic(topic string) bool {
	switch topic {
	case TopicDefault, TopicSchedule, TopicBenchmark, TopicHalf, TopicOpHalf, TopicTrace, TopicTranCheckMax,
		TopicSelfTest, TopicOffsetMoved, TopicCheckpoint:
		return true
	}
	return strings.HasPrefix(topic, SystemTopicPrefix)
}

// MaySendTo reports whether clients may send to a topic, as far as its name says.
func MaySendTo(topic string) bool {
	switch topic {
	case TopicSchedule, TopicHalf, TopicOpHalf, TopicTranCheckMax, TopicSelfTest, TopicOffsetMoved, TopicJournal:
		return false
	}
	return true
}

// IsSystemGroup reports whether a group is the system's own.
func IsSystemGroup(group string) bool { return strings.HasPrefix(group, SystemGroupPrefix) }

// PredefinedGroups returns the consumer groups that every broker has.
func PredefinedGroups() []string {
	return []string{
		GroupTools, "FILTERSRV_CONSUMER", "SELF_TEST_C_GROUP", "CID_ONS-HTTP-PROXY", "CID_ONSAPI_PULL",
		"CID_ONSAPI_PERMISSION", "CID_ONSAPI_OWNER", "CID_RMQ_SYS_TRANS",
	}
}

// IsBuiltinGroup reports whether a group is a system group or predefined.
func IsBuiltinGroup(group string) bool {
	return IsSystemGroup(group) || slices.Contains(PredefinedGroups(), group)
}

// ValidateTopic returns an error for topic names that brokers refuse.
func ValidateTopic(name string) error { return validate("topic", name, MaxTopicName) }

// ValidateGroup returns an error for group names that brokers refuse.
func ValidateGroup(name string) error { return validate("group", name, MaxGroupName) }

func validate(kind, name string, limit int) error {
	if strings.TrimSpace(name) == "" {
		return fmt.Errorf("%w: the %s is blank", ErrName, kind)
	}
	for i := 0; i < len(name); i++ {
		if !nameByte(name[i]) {
			return fmt.Errorf("%w: %s %q: only %%, |, -, _, letters and digits of ASCII are allowed", ErrName, kind, clip([]byte(name)))
		}
	}
	if len(name) > limit {
		return fmt.Errorf("%w: %s %q... has %d characters, at most %d are allowed", ErrName, kind, clip([]byte(name)), len(name), limit)
	}
	return nil
}

func nameByte(c byte) bool {
	switch {
	case c >= 'a' && c <= 'z', c >= 'A' && c <= 'Z', c >= '0' && c <= '9':
		return true
	}
	return c == '%' || c == '|' || c == '-' || c == '_'
}
