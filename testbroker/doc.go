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
// [New] returns when the cluster is ready, and closes it when the test ends. Outside of tests use [Start].
// Topics have to be created with [Topic] or [Cluster.CreateTopic]. Consumer groups need no preparation.
//
// If the test has failed, the logs of servers and clients are added to its log. With TESTBROKER_LOG=1
// in the environment they always are, line by line.
//
// # Where to go next
//
//   - To test a consumer, use [Cluster.Run] and [Cluster.WaitIdle], which spare you all sleeps.
//   - To find the bugs between the steps of your service, use [Explore].
//   - To skip delays and retries, use [ManualClock] or [Virtual].
//   - To make requests fail, use [Cluster.On], or let [Chaos] choose the faults.
//   - To make servers fail, use [Cluster.Kill], [Cluster.Freeze] or [Cluster.Crash], also with [Replicas] or [Elected].
//   - To be as strict as Apache's servers, use [Apache], [BrokerConf] and [Proxy].
//
// docs/TESTING.md is the guide.
package testbroker
