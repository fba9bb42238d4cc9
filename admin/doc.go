// Package admin administers a cluster of the bundled broker or of Apache RocketMQ 4.9 and 5.x:
// topics, consumer groups, offsets, messages, dead letters, servers and users. The command rmq
// and the web console are built on it.
//
//	a := admin.New(cl)
//
//	// Create a topic, for example whenever the service starts.
//	err := a.CreateTopic(ctx, admin.TopicConfig{Name: "orders", Queues: 8})
//
//	// See how far a group is behind.
//	lag, err := a.Lag(ctx, "billing")
//	fmt.Println(lag.Total(), lag.Behind())
//
//	// Find out what has happened to an order.
//	found, err := a.MessagesByKey(ctx, "orders", "order-17", admin.Period{})
//	for _, m := range found {
//		history, err := a.History(ctx, "orders", m.ID)
//	}
//
//	// Resend the messages that failed all their attempts, once the cause is fixed.
//	resent, err := a.Resend(ctx, "billing")
//
//	// Process everything since this morning again.
//	offsets, err := a.ResetOffset(ctx, "billing", "orders", rocketmq.AtTime(morning))
//
// # Errors
//
// If a topic, group, message or user does not exist, the error matches [rocketmq.ErrNotFound].
// A search never returns an empty result without an error.
//
// Changes go to the master of each broker. Queries go to a slave if the master is gone. It may be
// behind, so results then have the broker in Stale, or those with messages come with a [PartialError]. If only
// some brokers fail, a call returns the results of the others together with a [PartialError].
//
// # Missing brokers
//
// Name servers drop a broker that has stopped. So a rocketmq.Client remembers the brokers that it has
// seen, or that members of a group have named. One that is no longer registered fails in each call, with
// [ErrBrokerMissing]. That includes calls about topics, since nobody can tell which ones it has.
// [Client.ExpectBrokers] adds brokers that the client cannot have seen, and [Client.ForgetBroker]
// removes one that is retired.
//
// # Behind Apache's proxy
//
// Route, Send, Read, Tail and Connections work through the remoting port of Apache's proxy. Members
// returns only the connections. Methods that need the brokers' admin requests change nothing, and
// return [rocketmq.ErrUnsupported].
package admin
