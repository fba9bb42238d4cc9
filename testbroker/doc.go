// Package testbroker runs a RocketMQ cluster inside the process: real name
// servers and brokers on free loopback ports, ready in milliseconds, with nothing
// to install. Go and Java clients and mqadmin use it like an Apache RocketMQ
// cluster, by the addresses of its name servers.
//
// A test needs one line:
//
//	func TestOrders(t *testing.T) {
//		cluster := testbroker.New(t, testbroker.Topic("orders", 4))
//		p, err := producer.New(cluster.Client(t))
//		if err != nil {
//			t.Fatal(err)
//		}
//		_, err = p.Send(t.Context(), &rocketmq.Message{Topic: "orders", Body: []byte("order 1001")})
//		if err != nil || len(cluster.Messages("orders")) != 1 {
//			t.Fatal("not stored", err)
//		}
//	}
//
// [New] returns when the cluster is ready, and closes it when the test ends. If the test
// has failed, the logs of servers and clients are added to its log. With TESTBROKER_LOG=1
// in the environment they always are, line by line. Outside of tests use [Start].
//
// [Cluster.Messages], [Cluster.Offset] and [Cluster.Lag] inspect the brokers.
// [Cluster.Run] runs a consumer until the test ends. [Cluster.WaitConsumed] and
// [Cluster.WaitIdle] wait for consumers, so that tests need no sleep.
//
// [Cluster.On] makes requests fail: refused, lost, late, cut off, or carried out
// without an answer. [Cluster.Kill], [Cluster.Freeze], [Cluster.Crash] and
// [Cluster.FillDisk] do the same to servers. [Strict] fails the test on common mistakes
// that would otherwise go unnoticed. [Chaos] injects duplicates, rebalances and early checks
// by itself.
//
// With [Elected] each broker is a group that replaces its [Cluster.Leader] by itself, and with
// [Replicas] it has slaves. [Cluster.Partition] cuts the network between them.
//
// With [ManualClock] the test moves the brokers' clock: [Cluster.Advance] takes a
// failing message through all its retries, nearly five hours, in less than a second,
// and [Cluster.DeadLetters] returns it afterwards. With [Virtual] a test can run under
// testing/synctest, where the time of clients is virtual, too.
//
// Brokers of this module are more forgiving than those of Apache RocketMQ. [Reorder]
// and [ApacheACL] remove two of the differences, and [Proxy] imitates the kind of address
// that managed services hand out.
//
// Topics have to be created with [Topic] or [Cluster.CreateTopic], unless
// [AutoCreate] is on. Consumer groups need no preparation.
//
// docs/TESTING.md shows how to test a service.
package testbroker
