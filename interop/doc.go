// Package interop contains the interoperability tests: this module's client against
// the real Apache RocketMQ name server and broker, and Apache's Java client, the
// official Go client and mqadmin against cmd/rmqbroker. It exports nothing. The
// tests need the build tag "interop"; "make interop", "make deployments" and "make releases" run them.
// They require Java 25 and Maven 3.10. The gRPC tests also require Python 3.15, Node.js 26 and Rust 1.100.
// Package internal/test/apache downloads Apache's jars once, and launches its servers. Each pairing
// prints one line that starts with "pairing:".
//
// A test that can run at several versions of Apache runs at one, which the seed chooses. With the
// flag -all it runs at each of them.
//
// The tests of one cluster run in parallel, because they mostly wait. On a busy machine
// they take longer but do not fail: timeouts are generous, and there are no tight upper
// bounds on delays.
//
// # Deployments
//
// TestDeployments checks the features of docs/reference/DEPLOYMENTS.md and the promises of interop/MATRIX.md at
// Apache 5.5.0, the remoting and gRPC ports of its proxy, and 4.9.7. It takes a sample of the cells, unless it has
// the flag -all. With -all or -sites, it adds the other kinds of cluster, the slow promises, and the following
// parts. With -sites, each set of servers runs only one of its parts.
//
//   - plain-5.5.0/examples: the quickstart and the shop at both ports of the proxy
//   - plain-5.5.0/java, or with -all grpc-5.5.0/java: over gRPC, our client and Java's read each other's messages and share groups
//   - faults-5.5.0: over gRPC and under load, the proxy, the broker, and each of two proxies behind a balancer
//     are killed. Nothing acknowledged may be lost, keys must keep their order, and work must go on within
//     3 s. That bound needs a machine that is not busy.
//
// TestFeatures, TestPromises and TestModel run at testbroker, and need no Java. Begin with
// table_test.go to add a promise or a path, and with modelactions_test.go to add a fault.
//
// TestReleases runs the scenarios of scenarios_test.go at other releases; see the flag -releases. TestApacheOption
// requires the same outcomes of testbroker.Apache.
//
// # Lite topics
//
// The tables have most of them. TestManyLiteTopics moves 10,000 names between 8 members while a broker restarts, and
// TestLiteTopicsAtApache does that at 5.5.0, with 2,000 names unless the flag -all is set. TestLiteJava pairs them with
// Java's client, and TestLiteAdmin with rmq.
//
// # Incidents
//
// TestOutage, TestWithoutLag and the parts "stuck" of TestApache stage what rmq doctor must find.
// TestHealthyGroups runs it against healthy groups of Go and Java for 90 s, or as long as the flag -load says.
//
// # Sending
//
// There are pairings for every way to send. The Java consumer reads what our
// producer sends to Apache's brokers and to rmqbroker. Our consumer reads what Java
// clients and the official Go client send to rmqbroker. Ids, keys, tags,
// properties, bodies, queues and offsets must match what the senders were told,
// also for messages in batches (see record). Requests and replies are exchanged
// between Java, the Go client and ours. Apache 4.9.7 supports neither timers nor
// recalls;
// priorities run at 5.5.0, and everything else runs everywhere.
//
// # Consuming
//
// Groups contain members of our client, of Java 5.3.3 and 4.9.7, and of the
// official Go client. Properties of the messages determine what the members do (see
// java/Consume.java): handlers fail until a given attempt, or until the message
// becomes a dead letter; they consume in order, with suspended queues; and they
// share the queues of a topic, also in ordered groups, while members leave and
// rejoin. Every message must arrive unchanged, and in order where that is
// guaranteed. Duplicates are counted: there must be none while the membership is
// stable, and few when a member leaves.
//
// POP is tested with 5.3.3, on Apache's broker and on rmqbroker: our simple
// consumer and Java's push consumer in POP mode (mqadmin setConsumeMode),
// separately and in one group. Unacknowledged messages must be redelivered as the
// next attempt, messages that are still invisible must not, and after the last
// attempt they must be dead letters.
//
// At Apache 5.3.3 and 5.5.0, our Pop consumer shares a group with Java's in POP mode, and a
// member with ByKey shares one with Java's ordered consumer. Sixteen Pop members on four queues
// must all get work, and take over from one whose connections stall. Their dead letters can be resent.
//
// Our lite pull consumer shares a group with Java's, on Apache 5.3.3 and on rmqbroker.
//
// # Programs for the official Go client
//
// The directory switching has scenarios for the API of rocketmq-client-go. TestSwitching builds them with
// releases 2.0.0 to 2.1.2 and with contrib/clientgo in their place, and runs all at Apache 5.3.3 with two brokers.
// testdata/switching.txt says what they must observe, and lists the differences. TestSwitchingBundled runs
// the builds with the module at testbroker, and needs only the tag slow. Select a part with -run TestSwitching/retry/module.
// TestRollOver changes between that client and this module, in both directions, at three brokers.
//
// # Store directories
//
// TestDisk exchanges store directories. Apache 5.3.3 and 4.9.7 open what rmqbroker
// leaves after a clean shutdown and after kill -9, and the other way round. Each
// broker must serve every message, key, id and queue boundary to the Java client.
// "rmqbroker store check" checks every directory. Both sides are configured with
// the same file sizes, which the files do not contain.
//
// TestDiskTimers does the same with messages that are not due yet: the other broker
// must deliver them on time and only once. TestDiskTransactions does it with half
// messages and delay levels: the other broker must check undecided transactions,
// and no others.
//
// # Replication
//
// TestReplication runs pairs of Apache's broker, 5.3.3 or 4.9.7, and rmqbroker. Each is the
// master once. Both are killed and started again while messages are sent. Then the log files
// must be equal, byte for byte. At last a master of Apache's dies and mqadmin makes our slave the
// master. No message that was acknowledged may be missing, and groups must continue where they
// were.
//
// TestElection runs an elected group of rmqbroker with the name server, a producer, a consumer and a
// slave of Apache 5.3.3 or 4.9.7, and a slave of ours. The leader is killed, and the next one hands
// over. The name server must list each new master at once, every acknowledged message must arrive,
// and both slaves must end up with the leader's log.
//
// # Access control
//
// TestAccessControl manages users of rmqbroker with mqadmin of 4.9.7 (ACL 1.0) and 5.3.3 (ACL 2.0), and
// runs the Java client as such a user. Our clients must get typed errors from Apache's brokers, which
// register with our secured name server.
//
// # gRPC
//
// TestGRPC runs the official gRPC clients against rmqbroker. Each language has a driver: a process
// that calls its client as lines of JSON tell it (see driverRequest). Scenarios and assertions exist
// once, in Go. The test prints the matrix of clients and features, which must be that of
// docs/broker/GRPC.md. Select a part with -run TestGRPC/Java/Recall. TestApache runs Java's scenarios through
// "rmq proxy" in front of Apache 5.5.0, and TestAccessControl the one with credentials in front of 5.3.3.
//
// # Tools and controls
//
// The example programs run against Apache 5.3.3. mqadmin of 5.3.3 inspects our
// push, lite pull and simple consumers through Apache's broker and through
// rmqbroker, and makes the push consumer handle single messages again.
//
// TestTools runs the commands of mqadmin 5.3.3 and 4.9.7 against rmqbroker, in one JVM per version
// (testdata/mqadmin.txt), and checks their table in docs/broker/COMPAT.md. It also makes the calls that the
// pages of the RocketMQ dashboard make.
//
// With -all, some pairings have Apache on both ends. They are controls: they show that the
// Java and Go programs, and the parsing of mqadmin's output, work with the
// original, so that a failure with this module's broker is meaningful.
//
// # Environment
//
//	TEST_SEED         chooses the sample, and the scripts of the model
//	INTEROP_VERSIONS  comma-separated subset of Apache versions to run
//	INTEROP_KEEP      if set, keep the directory with configurations, logs and
//	                  stores, and print its path
package interop
