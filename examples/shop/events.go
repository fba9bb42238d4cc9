package main

import (
	"encoding/json"
	"fmt"
	"strconv"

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

// event is the body of all messages. Consumers use its ID to recognise duplicates.
type event struct {
	ID      string          `json:"id"`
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

func readEvent(m *rocketmq.MessageView) (e event, err error) {
	if err := json.Unmarshal(m.Body, &e); err != nil {
		return e, fmt.Errorf("message %s of %s: %w", m.ID, m.Topic, err)
	}
	return e, nil
}
