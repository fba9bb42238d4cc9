//go:build interop

package interop

import (
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/test/freeport"
	"github.com/gorocketmq/rocketmq/producer"
)

// behindNginx starts two proxies behind nginx. Applications see what they see at a single proxy.
func behindNginx(t *testing.T, s *apacheSite) []*deployment {
	direct := s.twoMasters(t)
	direct.staticTopic = s.staticTopic
	proxies := []*apacheProxy{s.proxy(t, direct.admin), s.proxy(t, direct.admin)}
	for _, p := range proxies {
		p.config.Settings["grpcShutdownTimeSeconds"] = 30 // the default
		p.start(t)
		p.warmUp(t)
	}
	through := func(t *testing.T, edits ...string) *deployment {
		return direct.through("gRPC "+s.version, grpcPort, startNginx(t, proxies, edits...))
	}
	site := t // servers outlive the subtest that starts them again
	s.extras = []extra{{"incidents", func(t *testing.T) {
		t.Run("GOAWAY", func(t *testing.T) {
			newTrial(t, through(t)).staysExact(func() {})
		})
		t.Run("few streams", func(t *testing.T) {
			newTrial(t, through(t, "listen", "http2_max_concurrent_streams 2; listen")).staysExact(func() {})
		})
		t.Run("default size", func(t *testing.T) {
			newTrial(t, through(t, "client_max_body_size", "#")).dividesLargeBatch()
		})
		t.Run("TLS", func(t *testing.T) {
			addr := startNginx(t, proxies, "http2;", "http2 ssl; ssl_reject_handshake on;")
			x := newTrial(t, direct.through("", grpcPort, addr))
			require.ErrorContains(t, x.subscriber().Ping(x.ctx), "rocketmq.WithTLS")
		})
		t.Run("round robin", func(t *testing.T) {
			x := newTrial(t, through(t, "hash", "#"))
			x.path = asStreams
			var log logMessages
			x.join(&inbox{x: x}, memberOptions{topic: x.topic("FIFO"), client: []rocketmq.Option{rocketmq.WithLogger(warningsOf(x, &log))}})
			require.Eventually(t, func() bool { return log.has("hash $http_x_mq_client_id") }, patience, 10*time.Millisecond)
		})
		t.Run("SIGTERM", func(t *testing.T) {
			var stopping sync.WaitGroup
			newTrial(t, through(t, "proxy-2:8081", proxies[1].grpc+" backup", "hash", "#")).staysExact(func() {
				stopping.Go(func() { _ = proxies[0].running.stop() }) // a JVM ends with the status of its signal
			})
			stopping.Wait()
			proxies[0].start(site)
		})
		t.Run("SIGTERM behind a TCP balancer", func(t *testing.T) {
			addr := startForwarder(t, proxies[0].grpc, proxies[1].grpc).Addr().String()
			var stopping sync.WaitGroup
			newTrial(t, direct.through("", grpcPort, addr)).staysExact(func() {
				stopping.Go(func() { _ = proxies[1].running.stop() })
			})
			stopping.Wait()
		})
	}}}
	return []*deployment{through(t)}
}

// startNginx runs the configuration of the manual, in which it first replaces pairs of texts. It returns the address.
func startNginx(t *testing.T, proxies []*apacheProxy, edits ...string) string {
	manual, err := os.ReadFile("../docs/reference/DEPLOYMENTS.md")
	require.NoError(t, err)
	_, config, found := strings.Cut(string(manual), "```nginx\n")
	require.True(t, found)
	config, _, _ = strings.Cut(config, "```")
	addr, dir := freeport.Addr(t), newDir(t, "nginx")
	config = strings.NewReplacer(edits...).Replace(config)
	config = strings.NewReplacer("proxy-1:8081", proxies[0].grpc, "proxy-2:8081", proxies[1].grpc, "listen 8081", "listen "+addr).Replace(config)
	for _, kind := range []string{"client_body", "proxy", "fastcgi", "uwsgi", "scgi"} { // only root may create the defaults
		config += kind + "_temp_path temp;\n"
	}
	file := filepath.Join(dir, "nginx.conf")
	writeFile(t, file, "daemon off; pid nginx.pid; error_log stderr notice; events { worker_connections 4096; }\nhttp { access_log off;\n"+config+"}\n")
	startServer(t, "nginx", "start worker process", exec.Command("/usr/sbin/nginx", "-e", "stderr", "-p", dir, "-c", file))
	return addr
}

// staysExact passes 5,000 messages from two producers to two members, and calls meanwhile after some of them.
// Each message must be stored once, and come with its first attempt.
func (x *trial) staysExact(meanwhile func()) {
	const senders, each = 20, 250
	x.path = asPush
	topic := x.topic("NORMAL")
	var mu sync.Mutex
	var longestWait time.Duration
	in := &inbox{x: x, fail: func(m *rocketmq.MessageView) error {
		mu.Lock()
		defer mu.Unlock()
		longestWait = max(longestWait, time.Since(m.BornAt))
		return nil
	}}
	x.join(in, memberOptions{topic: topic})
	x.join(in, memberOptions{topic: topic})
	producers := []*producer.Producer{x.producer(producer.WithAutoBatch(false)), x.producer(producer.WithAutoBatch(false))}
	ms := numbered(topic, 0, senders*each)
	var sending sync.WaitGroup
	for i := range senders {
		sending.Go(func() {
			for n, m := range ms[i*each:][:each] {
				if i == 0 && n == each/5 {
					meanwhile()
				}
				_, err := producers[i%2].Send(x.ctx, m)
				assert.NoError(x, err)
			}
		})
	}
	sending.Wait()
	in.expect(ms...)
	assert.Equal(x, len(ms), x.ends(topic), "stored")
	assert.Zero(x, len(slices.DeleteFunc(in.all(), func(m *rocketmq.MessageView) bool { return m.Attempt == 1 })), "later attempts")
	mu.Lock()
	defer mu.Unlock()
	x.Logf("longest wait %v", longestWait)
}

func (x *trial) dividesLargeBatch() {
	topic := x.topic("NORMAL")
	ms := numbered(topic, 0, 501)
	for _, m := range ms {
		pad(m, 4<<10)
	}
	p := x.producer()
	_, err := p.SendBatch(x.ctx, ms[1:])
	x.ok(err)
	pad(ms[0], 2<<20)
	_, err = p.Send(x.ctx, ms[0])
	require.ErrorContains(x, err, "client_max_body_size")
	x.lull()
	require.Equal(x, 500, x.ends(topic))
}
