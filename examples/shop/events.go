package main

import (
	"encoding/json"
	"strconv"
	"strings"

	"github.com/gorocketmq/rocketmq"
)

// Tags.
const (
	tagPlaced   = "placed"   // an order was placed: a transactional message
	tagPaid     = "paid"     // paid and refunded come in order for each order
	tagRefunded = "refunded" //
	tagLook     = "look"     // check whether the order was paid: a delayed message
	tagOpening  = "opening"  // no consumer; creates the topic
)

// names has the names of topics and groups. Each run on a shared cluster has its own.
type names struct {
	orders, payments, timeouts string // topics

	orderService, producers, till, canceller, ledger, logistics string // groups
}

func newNames(run string) names {
	n := func(name string) string {
		if run == "" {
			return name
		}
		return name + "-" + run
	}
	return names{
		orders: n("ShopOrders"), payments: n("ShopPayments"), timeouts: n("ShopTimeouts"),
		orderService: n("shop-orders"), producers: n("shop"), till: n("shop-till"), canceller: n("shop-canceller"),
		ledger: n("shop-ledger"), logistics: n("shop-logistics"),
	}
}

// topic has messages of one type only. Apache's proxy insists on that.
type topic struct{ name, kind string }

func (n names) topics() []topic {
	return []topic{{n.orders, "TRANSACTION"}, {n.payments, "FIFO"}, {n.timeouts, "DELAY"}}
}

// event is the body of all messages.
type event struct {
	Order   int64           `json:"order"`
	Cents   int64           `json:"cents"`
	Address json.RawMessage `json:"address,omitempty"` // a string; an object in the new format
}

// message returns a message with the event. The events of an order have the same
// sharding key and so stay in order.
func (e event) message(topic, tag string) (*rocketmq.Message, error) {
	body, err := json.Marshal(e)
	if err != nil {
		return nil, err
	}
	key := strconv.FormatInt(e.Order, 10)
	return &rocketmq.Message{Topic: topic, Tag: tag, Keys: []string{"order-" + key}, ShardingKey: key, Body: body}, nil
}

// eventKey is the key of the inboxes. Unlike the id of a message, it stays the same when an
// operator sends a dead letter in a new message.
func eventKey(m *rocketmq.MessageView) string { return m.Tag + " " + strings.Join(m.Keys, " ") }
