// Package consumer has the consumers and their options. Package rocketmq documents their methods.
package consumer

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"

	"github.com/gorocketmq/rocketmq"
	sdk "github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/selector"

	"github.com/apache/rocketmq-client-go/v2/internal/engine"
	"github.com/apache/rocketmq-client-go/v2/primitive"
)

// Mb is the unit of the options for sizes.
const Mb = 1 << 20

// MessageModel says whether the members of a group share its messages.
type MessageModel int

// The models. With BroadCasting each member gets all messages, and one that fails is retried in the process.
const (
	BroadCasting MessageModel = iota
	Clustering
)

// String returns the name of the constant.
func (mode MessageModel) String() string {
	return cmp.Or(map[MessageModel]string{BroadCasting: "BroadCasting", Clustering: "Clustering"}[mode], "Unknown")
}

// ConsumeFromWhere is where a group without offsets starts.
type ConsumeFromWhere int

// The start positions; see also [WithConsumeTimestamp].
const (
	ConsumeFromLastOffset ConsumeFromWhere = iota
	ConsumeFromFirstOffset
	ConsumeFromTimestamp
)

// ExpressionType is the language of a [MessageSelector].
type ExpressionType string

// The languages.
const (
	TAG   = ExpressionType("TAG") // "a || b"; "" and "*" select all messages
	SQL92 = ExpressionType("SQL92")
)

// IsTagType reports whether a type is TAG, which is the default.
func IsTagType(exp string) bool { return exp == "" || exp == string(TAG) }

// MessageSelector selects messages of a topic. The zero value selects all.
type MessageSelector struct {
	Type       ExpressionType
	Expression string
}

func (s MessageSelector) expr(client *rocketmq.Client) (e selector.Expr, err error) {
	switch {
	case s.Type == SQL92:
		e = selector.SQL(s.Expression)
	case !IsTagType(string(s.Type)):
		return e, fmt.Errorf("the type of the selector is %q; it must be TAG or SQL92", s.Type)
	case s.Expression != "" && s.Expression != "*":
		return parseTags(s.Expression, client)
	}
	return e, e.Validate()
}

// parseTags reads a tag expression. As in the official client, a single bar is part of a tag, and a star beside other
// tags selects only messages whose tag is a star. The engine takes both from a client with relaxed validation.
func parseTags(expression string, client *rocketmq.Client) (selector.Expr, error) {
	var tags []string
	for tag := range strings.SplitSeq(expression, "||") {
		if strings.TrimSpace(tag) != "" {
			tags = append(tags, strings.Trim(tag, " \t\r\n"))
		}
	}
	if !slices.ContainsFunc(tags, func(tag string) bool { return tag != "*" }) {
		engine.Once(slog.LevelError, fmt.Sprintf("the tag expression %q selects all messages; the official client skips all that do not have the tag *", expression))
		return selector.All(), nil
	}
	if slices.Contains(tags, "*") && !isRelaxed(client) {
		engine.Once(slog.LevelWarn, fmt.Sprintf("without relaxed validation, the tag expression %q skips messages whose tag is *", expression))
		tags = slices.DeleteFunc(tags, func(tag string) bool { return tag == "*" })
	}
	for _, tag := range tags {
		if strings.Contains(tag, "|") {
			engine.Once(slog.LevelWarn, fmt.Sprintf("%q is one tag, as with the official client; two bars separate tags", tag))
		}
		if err := selector.Tags(strings.ReplaceAll(tag, "|", "_")).Validate(); err != nil {
			return selector.Expr{}, err
		}
	}
	return selector.Tags(tags...), nil
}

// isRelaxed reports whether a client has relaxed validation. A client of the program's own may lack it.
func isRelaxed(client *rocketmq.Client) bool {
	_, err := sdk.NewPull(client, "DEFAULT_CONSUMER") // It does no I/O.
	return !errors.Is(err, rocketmq.ErrInvalidOption)
}

// ConsumeResult says what happens to the messages of a call. An error beside it is only logged.
//
// A concurrent consumer retries them after any result but ConsumeSuccess. An ordered one takes Commit for
// a success, too, and otherwise pauses the queue and delivers them again: after SuspendCurrentQueueAMoment
// without a limit by default, after any other result 17 times in all. Then they are dead letters,
// or with broadcasting are logged and dropped.
type ConsumeResult int

// The results.
const (
	ConsumeSuccess ConsumeResult = iota
	ConsumeRetryLater
	Commit
	Rollback
	SuspendCurrentQueueAMoment
)

// ConsumeResultHolder is the reply in which an interceptor finds the result, and may change it.
type ConsumeResultHolder struct{ ConsumeResult }

// Limiter is called before each call of a concurrent consumer, and may block. topic has no namespace.
type Limiter func(topic string)

// CreateReplyMessage returns the answer to a request. Send it like any other message.
func CreateReplyMessage(requestMessage *primitive.MessageExt, body []byte) (*primitive.Message, error) {
	if requestMessage == nil || requestMessage.GetProperty(primitive.PropertyCluster) == "" {
		return nil, errors.New("a reply needs a received message, with the property CLUSTER")
	}
	reply := primitive.NewMessage(requestMessage.GetProperty(primitive.PropertyCluster)+"_REPLY_TOPIC", body)
	reply.WithProperty(primitive.PropertyMsgType, "reply")
	for _, name := range engine.RequestProperties {
		reply.WithProperty(name, requestMessage.GetProperty(name))
	}
	return reply, nil
}

// GetReplyToClient returns the id of the client that waits for the reply to a request.
func GetReplyToClient(msg *primitive.MessageExt) string {
	return msg.GetProperty(primitive.PropertyMessageReplyToClient)
}
