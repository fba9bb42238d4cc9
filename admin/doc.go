// Package admin administers a cluster: it creates topics, resends dead letters,
// resets the offsets of consumer groups, promotes slaves to masters, and manages
// groups of brokers that elect their master.
//
//	a := admin.New(cl)
//
//	// Create a topic, for example whenever the service starts.
//	err := a.CreateTopic(ctx, admin.TopicConfig{Name: "orders", Queues: 8})
//
//	// Resend the messages that failed all their attempts, once the cause is fixed.
//	resent, err := a.Resend(ctx, "orders-worker")
//
//	// Process everything since this morning again, or skip a backlog.
//	offsets, err := a.ResetOffset(ctx, "orders-worker", "orders", rocketmq.AtTime(morning))
//	offsets, err = a.ResetOffset(ctx, "orders-worker", "orders", rocketmq.StrictLatest())
//
//	// Make the slave with the most messages the master, for maintenance or after a failure.
//	master, err := a.Promote(ctx, "broker-a", 0)
//
// Requests go to the masters of the brokers. If some brokers fail, a call returns
// what it did on the others together with the error.
package admin
