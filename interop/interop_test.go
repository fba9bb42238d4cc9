//go:build interop

package interop

import (
	"slices"
	"strings"
	"testing"
)

const (
	clientMessages = 2_000
	clientStored   = clientMessages + clientMessages/10 // with those the consumers filter out
)

// The versions for parts that cannot run at all of them.
var (
	before55 = []string{"5.3.3", "4.9.7"}
	since50  = []string{"5.5.0", "5.3.3"}
)

// TestApache tests our clients against Apache's name server and broker. With the flag -all, Apache's own
// tools and clients are a control. Tests run in parallel.
func TestApache(t *testing.T) {
	for _, v := range versions {
		t.Run(v, func(t *testing.T) {
			c := startApache(t, v)
			name := strings.ReplaceAll(v, ".", "_")
			is := func(versions ...string) bool { return slices.Contains(versions, v) }
			part := func(name string, candidates []string, f func(*testing.T)) {
				beside(t, name, runsAt(t, v, name, candidates...), f)
			}

			part("quickstart", versions, func(t *testing.T) { quickstart(t, c) })
			part("groups", before55, func(t *testing.T) { groups(t, c, grouped(v)) })
			beside(t, "pop", is(popVersion), func(t *testing.T) { pops(t, v, c) })
			part("pop groups", since50, func(t *testing.T) { popGroups(t, v, c) })
			part("by key", since50, func(t *testing.T) { orderedGroup(t, c, usByKey, java+v) })
			beside(t, "poll", is(pollVersion), func(t *testing.T) { pollShared(t, v, c) })
			beside(t, "operator", is(operatorVersion), func(t *testing.T) { operator(t, c) })
			beside(t, "metrics", is(metricsVersion), func(t *testing.T) { sameMetrics(t, c) })
			beside(t, "grpc", is("5.5.0"), func(t *testing.T) { grpcAtApache(t, c) })
			beside(t, "priorities", is("5.5.0"), func(t *testing.T) { priorities(t, c) })
			part("rmq", versions, func(t *testing.T) { commandLine(t, v, c) })
			part("stuck queues", before55, func(t *testing.T) { stuckQueues(t, v, c) })
			beside(t, "examples", is(exampleVersion), func(t *testing.T) { examples(t, c) })
			part("transactions", before55, func(t *testing.T) { transactions(t, v, c) })
			beside(t, "timers", is(timerVersion), func(t *testing.T) { timersJava(t, v, c) })
			beside(t, "java client", *allCells, func(t *testing.T) {
				topic, group := "Java_"+name, "java_"+name
				createTopic(t, v, c, topic)
				pairing("java "+v, c.name+" (control)", "%s", roundTripJava(t, v, c, topic, group, clientMessages))
				commands := inspect(t, v, c, topic, group, clientStored)
				pairing("mqadmin "+v, c.name+" (control)", "commands %d as expected %d", commands+1, commands+1)
			})
			beside(t, "go client", *allCells, func(t *testing.T) {
				topic, group := "Go_"+name, "go_"+name
				createTopic(t, v, c, topic)
				pairing("official go client", c.name+" (control)", "%s", roundTripGo(t, c, topic, group, clientMessages))
			})
			part("our producer", versions, func(t *testing.T) { oursToJava(t, v, c) })
			part("requests", versions, func(t *testing.T) { requests(t, v, c) })
			part("reasons", before55, func(t *testing.T) { reasons(t, c, !is("4.9.7")) })
			part("admin", versions, func(t *testing.T) { adminAPI(t, c, !is("4.9.7")) })
		})
	}
}

// beside runs a test in parallel with the others if it is selected.
func beside(t *testing.T, name string, wanted bool, f func(t *testing.T)) {
	if wanted {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			f(t)
		})
	}
}

// TestRmqbroker tests Apache's Java clients, the official Go client and mqadmin
// against our name server and broker. Tests run in parallel.
func TestRmqbroker(t *testing.T) {
	c := startOurs(t)
	t.Run("with", func(t *testing.T) {
		with := grouped("")
		beside(t, "groups", len(with) > 0, func(t *testing.T) { groups(t, c, with) })
		beside(t, "pop", slices.Contains(versions, popVersion), func(t *testing.T) { pops(t, popVersion, c) })
		beside(t, "poll", slices.Contains(versions, pollVersion), func(t *testing.T) { pollShared(t, pollVersion, c) })
		beside(t, "operator", slices.Contains(versions, operatorVersion), func(t *testing.T) { operator(t, c) })
		for _, v := range versions {
			name := strings.ReplaceAll(v, ".", "_")
			beside(t, "java client "+v, runsAt(t, v, "java client", versions...), func(t *testing.T) {
				topic, group := "Java_"+name, "java_"+name
				createTopic(t, v, c, topic)
				// Other tests have Java clients without these.
				properties := map[string][]string{"4.9.7": {useFastPort}, "5.3.3": {useFastPort, useTLS}}[v]
				pairing(strings.Join(append([]string{"java " + v}, properties...), " "), c.name, "%s",
					roundTripJava(t, v, c, topic, group, clientMessages, properties...))
				commands := 1 + inspect(t, v, c, topic, group, clientStored)
				if !t.Failed() {
					pairing("mqadmin "+v, c.name, "commands %d as expected %d", commands, commands)
				}
			})
			beside(t, "timers "+v, runsAt(t, v, "timers", since50...), func(t *testing.T) { timersJava(t, v, c) })
			beside(t, "transactions "+v, runsAt(t, v, "transactions", before55...), func(t *testing.T) { transactions(t, v, c) })
			beside(t, "java producer "+v, runsAt(t, v, "java producer", versions...), func(t *testing.T) { javaToOurs(t, v, c) })
			beside(t, "requests "+v, runsAt(t, v, "requests", versions...), func(t *testing.T) { requests(t, v, c) })
		}
		beside(t, "go client", true, func(t *testing.T) {
			createTopic(t, versions[0], c, "Go")
			pairing("official go client", c.name, "%s", roundTripGo(t, c, "Go", "go_group", clientMessages))
		})
		beside(t, "our producer", true, func(t *testing.T) { oursToJava(t, versions[0], c) })
		beside(t, "go producer", true, func(t *testing.T) { goToOurs(t, c) })
		beside(t, "go requests", true, func(t *testing.T) { requestsGo(t, c) })
		beside(t, "reasons", true, func(t *testing.T) { reasons(t, c, true) })
		beside(t, "admin", true, func(t *testing.T) { adminAPI(t, c, true) })
	})
	t.Run("stop", func(t *testing.T) {
		if err := c.broking.stop(); err != nil {
			t.Errorf("rmqbroker on SIGTERM: %v, want a clean exit", err)
		}
		if b := c.broking.Output(); strings.Contains(b, "panic") {
			t.Errorf("rmqbroker printed a panic:\n%s", b)
		}
	})
}
