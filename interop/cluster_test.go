//go:build interop

package interop

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq/internal/test/apache"
	"github.com/gorocketmq/rocketmq/internal/test/eventually"
	"github.com/gorocketmq/rocketmq/internal/test/freeport"
)

const (
	clusterName = "InteropCluster"
	brokerName  = "interop-a"
	queues      = 8 // of each topic the suite makes
)

// A cluster is a name server and a broker, either Apache's or ours.
type cluster struct {
	name            string // name in pairing lines
	namesrv, broker string // host:port
	alias           string // the broker's name if it is not brokerName
	apache          bool
	metrics         string // URL; empty if the broker exports none
	broking         *server
	store           string // the directory of a site's broker
}

// called returns the name of the broker.
func (c *cluster) called() string { return cmp.Or(c.alias, brokerName) }

// startApache starts Apache's name server and broker of one version.
func startApache(t *testing.T, version string) *cluster {
	t.Helper()
	dir := javaHome(t, "apache-"+version)
	c := &cluster{name: "apache " + version, apache: true, namesrv: startNamesrv(t, version), broker: freeport.Addr(t)}
	settings := slices.Concat([]string{"mappedFileSizeCommitLog=67108864"}, soonChecked, soonDecided)
	if version == metricsVersion {
		settings = append(settings, c.exportMetrics(t)...)
	}
	c.broking = startApacheBroker(t, version, dir, c, filepath.Join(dir, "store"), settings...)
	c.broking.killAtEnd(t)
	// Apache 4.9.7 cannot report its status until it has sampled its statistics, after a second.
	require.Eventually(t, func() bool {
		const getBrokerRuntimeInfo = 28
		code, _, err := call(c.broker, getBrokerRuntimeInfo, nil, "")
		return err == nil && code == 0
	}, patience, 50*time.Millisecond)
	return c
}

// startNamesrv starts a name server for Apache's brokers of one version, and returns its address.
func startNamesrv(t *testing.T, version string, settings ...string) (addr string) {
	t.Helper()
	addr = freeport.Addr(t)
	namesrv, err := apache.Launcher{Release: version, Home: newDir(t, "namesrv")}.NameServer(t.Context(), addr, settings...)
	require.NoError(t, err)
	s, _ := startServer(t, "namesrv-"+version, namesrv.Ready, namesrv.Cmd)
	s.killAtEnd(t)
	return addr
}

// asyncFlush gives rmqbroker the default of Apache's broker, with which it is compared.
const asyncFlush = "flushDiskType=ASYNC_FLUSH"

// startApacheBroker starts Apache's broker of one version at c.broker on a store,
// with additional settings, and waits until the name server lists it.
func startApacheBroker(t *testing.T, version, dir string, c *cluster, store string, more ...string) *server {
	t.Helper()
	broker, err := apache.Launcher{Release: version, Home: dir}.Broker(t.Context(), c.apacheBroker(store, more...))
	require.NoError(t, err)
	showLogsOnFailure(t, dir)
	s, _ := startServer(t, "broker-"+version, broker.Ready, broker.Cmd)
	c.waitApacheBroker(t)
	return s
}

// apacheBroker returns the configuration of Apache's broker at c.broker.
func (c *cluster) apacheBroker(store string, more ...string) apache.Broker {
	return apache.Broker{Name: c.called(), Addr: c.broker, NameServer: c.namesrv, Store: store, Settings: append([]string{
		"brokerClusterName=" + clusterName,
		"traceTopicEnable=true",
		"enablePropertyFilter=true",
		"recallMessageEnable=true",       // ignored before 5.3.2
		"waitTimeMillsInSendQueue=10000", // default is 200, but a busy machine must not reject messages
	}, more...)}
}

// showLogsOnFailure is for a broker that cannot load its store. It prints nothing; only its log says why.
func showLogsOnFailure(t *testing.T, home string) {
	t.Cleanup(func() {
		for _, name := range []string{"rocketmq.log", "rocketmqlogs/storeerror.log"} { // of 4.9 and of 5.x
			if log, _ := os.ReadFile(filepath.Join(home, "logs", name)); t.Failed() && len(log) > 0 {
				t.Logf("the end of %s in %s:\n%s", name, filepath.Base(home), end(string(log), 20))
			}
		}
	})
}

// waitApacheBroker is like waitBroker, and hurries the broker, which changes its permission.
func (c *cluster) waitApacheBroker(t *testing.T) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	require.NoError(t, apache.AwaitBroker(ctx, c.namesrv, c.broker))
}

// startOurs builds cmd/rmqbroker and starts it.
func startOurs(t *testing.T) *cluster {
	t.Helper()
	return startOursWith(t, nil, nil)
}

// startOursWith is like startOurs, with more flags and settings.
func startOursWith(t *testing.T, flags, settings []string) *cluster {
	t.Helper()
	bin := goBuild(t, "..", "./cmd/rmqbroker")
	dir := newDir(t, "rmqbroker")
	conf := filepath.Join(dir, "broker.conf")
	writeFile(t, conf, strings.Join(append([]string{
		"brokerClusterName=" + clusterName,
		"brokerName=" + brokerName,
		"brokerId=0",
		"autoCreateTopicEnable=true",
		"autoCreateSubscriptionGroup=true",
		"traceTopicEnable=true",
		"recallMessageEnable=true",
		asyncFlush,
	}, slices.Concat(soonChecked, settings)...), "\n")+"\n")
	c := &cluster{
		name:    "rmqbroker",
		namesrv: freeport.Addr(t),
		broker:  freeport.Addr(t),
	}
	store := filepath.Join(dir, "store")
	metrics := fmt.Sprint(":", freeport.Port(t))
	c.metrics = "http://127.0.0.1" + metrics + "/metrics"
	var line string
	c.broking, line = startServer(t, "rmqbroker", "rmqbroker ready", exec.Command(bin, append([]string{
		"-namesrv-listen", c.namesrv, "-listen", c.broker, "-store", store, "-metrics", metrics, "-c", conf,
	}, flags...)...))
	for _, want := range []string{"namesrv=" + c.namesrv, "broker=" + c.broker, "store=" + store} {
		if !strings.Contains(line, want) {
			t.Errorf("ready line %q does not say %q", line, want)
		}
	}
	c.waitBroker(t)
	return c
}

const getBrokerClusterInfo = 106

// waitBroker waits until the name server lists the broker.
func (c *cluster) waitBroker(t *testing.T) {
	t.Helper()
	c.waitNamesrv(t, getBrokerClusterInfo, nil, c.isListed)
}

// isListed reports whether an answer of the name server has the broker.
func (c *cluster) isListed(code int, body string) bool {
	return code == 0 && strings.Contains(body, c.called()) && strings.Contains(body, c.broker)
}

// makeTopic creates a topic with a request to the broker, without mqadmin.
func (c *cluster) makeTopic(t *testing.T, topic string) {
	t.Helper()
	const updateAndCreateTopic = 17
	n := strconv.Itoa(queues)
	if code, text, err := call(c.broker, updateAndCreateTopic, map[string]string{
		"topic": topic, "defaultTopic": "TBW102", "readQueueNums": n, "writeQueueNums": n, "perm": "6",
		"topicFilterType": "SINGLE_TAG", "topicSysFlag": "0", "order": "false",
	}, ""); err != nil || code != 0 {
		t.Fatalf("create topic %s: code %d, %v, %s", topic, code, err, text)
	}
	c.waitTopic(t, topic)
}

// waitTopic waits until the name server has the route of a topic.
func (c *cluster) waitTopic(t *testing.T, topic string) {
	t.Helper()
	const getRouteInfoByTopic = 105
	c.waitNamesrv(t, getRouteInfoByTopic, map[string]string{"topic": topic}, func(code int, body string) bool {
		return code == 0 && strings.Contains(body, fmt.Sprintf(`"readQueueNums":%d`, queues))
	})
}

// waitRoute waits until the name server has the route of a topic that the broker
// creates automatically.
func (c *cluster) waitRoute(t *testing.T, topic string) {
	t.Helper()
	const getRouteInfoByTopic = 105
	c.waitNamesrv(t, getRouteInfoByTopic, map[string]string{"topic": topic}, func(code int, body string) bool {
		return code == 0 && strings.Contains(body, c.called())
	})
}

func (c *cluster) waitNamesrv(t *testing.T, code int, fields map[string]string, ok func(code int, body string) bool) {
	t.Helper()
	var got int
	var body string
	var err error
	accepted := eventually.Within(patience, eventually.Every(50*time.Millisecond), func() bool {
		got, body, err = call(c.namesrv, code, fields, "")
		return err == nil && ok(got, body)
	})
	if !accepted {
		t.Fatalf("%s: name server request %d %v: last answer code %d, %v, %s", c.name, code, fields, got, err, body)
	}
}

// call is apache.Call without a context.
func call(addr string, code int, fields map[string]string, body string) (int, string, error) {
	return apache.Call(context.Background(), addr, code, fields, body)
}

func writeFile(t *testing.T, path, text string) {
	t.Helper()
	if err := os.WriteFile(path, []byte(text), 0o644); err != nil {
		t.Fatal(err)
	}
}
