// Package admin inspects and manages a RocketMQ cluster: its topics, consumer groups, messages,
// servers and users. It works with rmqbroker and with Apache RocketMQ 4.5 to 5.5. The command rmq
// and the web console are built on it.
//
// [New] makes a [Client] from the [rocketmq.Client] that your producers and consumers use:
//
//	a := admin.New(client)
//
//	// This is safe to call each time a service starts.
//	err := a.CreateTopic(ctx, admin.TopicConfig{Name: "orders", Queues: 8})
//	if err != nil {
//		return err
//	}
//
//	lag, err := a.Lag(ctx, "billing")
//	if err != nil {
//		return err
//	}
//	fmt.Println(lag.Total(), "messages wait, the oldest for", lag.Behind())
//
// A Client is safe for concurrent use, and need not be closed.
//
// # Where to start
//
//   - To manage topics, use [Client.CreateTopic], [Client.UpdateTopic] and [Client.Topics].
//   - To see how far a group is behind, use [Client.Lag]. [Client.Diagnose] says why, and
//     [Client.SkipMessage] frees a queue that one message holds up.
//   - To process messages again or skip them, use [Client.ResetOffset].
//   - To read messages without joining a group, use [Client.Read] and [Client.Tail].
//   - To find a message, use [Client.MessagesByKey] or [Client.MessageByID]. [Client.History] says
//     what has happened to it.
//   - To handle messages that have failed all their attempts, use [Client.DeadLetters],
//     [Client.Resend] and [Client.Discard].
//   - To check and configure brokers, use [Client.Cluster] and [Client.SetBrokerConfig].
//   - To manage access, use [Client.CreateUser] and [Client.Grant].
//
// # Errors
//
// If a topic, group, message or user does not exist, the error matches [rocketmq.ErrNotFound].
// A search never returns an empty result without an error.
//
// Most calls ask several brokers. If only some fail, the call returns the results of the others
// together with a [PartialError].
//
// Changes go to the master of each broker. Queries go to a slave if the master is gone. A slave may
// be behind, so the result then lists the broker in its field Stale. Results that are messages come
// with a [PartialError] instead.
//
// # Missing brokers
//
// Name servers drop a broker that has stopped, which would make results look complete without it.
// So a [rocketmq.Client] remembers the brokers that it has seen, or that members of a group have
// named. If one is no longer registered, each call reports [ErrBrokerMissing]. That includes
// calls about any topic, because its topics are unknown.
//
// [Client.ExpectBrokers] adds brokers that the client cannot have seen, and [Client.ForgetBroker]
// removes one that is retired.
//
// # Behind Apache's proxy
//
// The remoting port of Apache's proxy forwards no admin requests. [Client.Route], [Client.Send],
// [Client.Read], [Client.Tail] and [Client.Connections] work there, and [Client.Members] returns only
// the connections. Methods that need admin requests change nothing, and return
// [rocketmq.ErrUnsupported].
package admin
