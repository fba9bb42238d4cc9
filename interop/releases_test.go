//go:build interop

package interop

import (
	"flag"
	"strings"
	"testing"
)

var releases = flag.String("releases", "4.5.2,4.9.0,5.1.3,5.5.1", "the releases of Apache RocketMQ for TestReleases, with commas between them")

// TestReleases sends and consumes at releases that the table does not have, and through their proxies.
func TestReleases(t *testing.T) {
	for release := range strings.SplitSeq(*releases, ",") {
		t.Run(release, func(t *testing.T) {
			s := &apacheSite{version: release}
			s.startNamesrv(t)
			broker, start := s.broker(t, "broker-a")
			start()
			direct := s.deployment(t, release, s.namesrv)
			all := []*deployment{direct}
			if release >= "5.1" {
				p := s.proxy(t, direct.admin)
				p.start(t)
				all = append(all, s.deployment(t, "Proxy "+release, p.remoting), direct.through("gRPC "+release, grpcPort, p.grpc))
			}
			var tours []func()
			for _, d := range all {
				tours = append(tours, func() { t.Run(d.column, func(t *testing.T) { tour(t, d, broker) }) })
			}
			together(t, tours...)
		})
	}
}

// tour checks that messages arrive whole and once at a Push consumer, and in order at an Ordered one.
func tour(t *testing.T, d *deployment, broker *cluster) {
	for _, kind := range []string{"NORMAL", "FIFO"} {
		x := newTrial(t, d)
		topic := x.name + "-1"
		if d.before5 {
			broker.makeTopic(t, topic) // admin.CreateTopic needs a request that brokers up to 4.9.0 do not answer
		} else {
			topic = x.topic(kind)
		}
		ms := described(numbered(topic, 0, 40))
		receive := x.receive
		if kind == "FIFO" {
			keyed(ms, 4)
			receive = x.receiveInOrder
		}
		in := receive(topic) // up to 5.1.3, a new group that pops starts at the last message
		x.send(x.producer(), ms...)
		in.expect(ms...)
		in.requireWhole(ms)
		in.requireOnce()
		if kind == "FIFO" {
			in.requireOrder()
		}
	}
}
