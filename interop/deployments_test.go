//go:build interop

package interop

import (
	"context"
	"flag"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/admin"
	"github.com/gorocketmq/rocketmq/testbroker"
)

var allCells = flag.Bool("all", false, "TestDeployments also checks the slow promises")

// A site is the servers of Apache RocketMQ behind one or two columns of the table.
type site struct {
	name    string
	version string
	start   func(t *testing.T, s *apacheSite) []*deployment
}

var sites = []site{
	{"plain", "5.5.0", twoBrokers}, {"plain", "5.3.3", twoBrokers}, {"plain", "4.9.7", twoBrokers},
	{"acl", "4.9.7", secured}, {"acl", "5.3.3", secured},
	{"controller", "5.3.3", controlled}, {"acting", "5.3.3", acting},
}

// TestDeployments checks the promises at Apache's servers, and prints the table for the manual.
func TestDeployments(t *testing.T) {
	var cells sync.Map // by row and column
	var columns []string
	for _, s := range sites {
		if !slices.Contains(versions, s.version) {
			continue
		}
		t.Run(s.name+"-"+s.version, func(t *testing.T) {
			servers := &apacheSite{version: s.version}
			all := s.start(t, servers)
			for _, alone := range []bool{false, true} {
				t.Run(map[bool]string{false: "together", true: "alone"}[alone], func(t *testing.T) {
					for _, d := range all {
						for _, p := range promises {
							if p.alone != alone || p.slow && !*allCells {
								continue
							}
							t.Run(d.column+"/"+p.name(), func(t *testing.T) {
								if !alone {
									t.Parallel()
								}
								cells.Store([2]string{p.row, d.column}, p.try(t, d))
							})
						}
					}
				})
			}
			if servers.proxy != "" && *allCells {
				t.Run("examples", func(t *testing.T) {
					examplesBehindProxy(t, &cluster{name: "proxy " + s.version, namesrv: servers.proxy}, all[0].admin)
				})
			}
			for _, d := range all {
				columns = append(columns, d.column)
			}
		})
	}
	fmt.Printf("| Promise | %s |\n|%s\n", strings.Join(columns, " | "), strings.Repeat("---|", 1+len(columns)))
	for _, p := range promises {
		fmt.Print("| ", p.row)
		for _, column := range columns {
			cell, _ := cells.LoadOrStore([2]string{p.row, column}, "?") // failed, or not run
			fmt.Print(" | ", cell)
		}
		fmt.Println(" |")
	}
}

// apacheSite is a name server with its brokers.
type apacheSite struct {
	version string
	namesrv string
	proxy   string // its remoting port; "": none
}

func (s *apacheSite) startNamesrv(t *testing.T, settings ...string) {
	port := freePort(t)
	s.namesrv = fmt.Sprint("127.0.0.1:", port)
	startNamesrv(t, s.version, javaHome(t, "namesrv"), port, settings...)
}

// broker returns a broker that is not running yet, and the function that starts it.
func (s *apacheSite) broker(t *testing.T, name string, settings ...string) (c *cluster, start func()) {
	dir := javaHome(t, name)
	writeFile(t, filepath.Join(dir, "conf", "plain_acl.yml"), leastAccounts)
	c = &cluster{name: "apache " + s.version, apache: true, alias: name, namesrv: s.namesrv, broker: fmt.Sprint("127.0.0.1:", freePort(t))}
	settings = slices.Concat([]string{"mappedFileSizeCommitLog=67108864", "mappedFileSizeConsumeQueue=60000"}, soonChecked, settings)
	return c, func() {
		c.broking = startApacheBroker(t, s.version, dir, c, filepath.Join(dir, "store"), settings...)
		c.broking.killAtEnd(t)
	}
}

// together starts servers at the same time.
func together(t *testing.T, starts ...func()) {
	var all sync.WaitGroup
	for _, start := range starts {
		all.Go(start)
	}
	if all.Wait(); t.Failed() {
		t.FailNow()
	}
}

// deployment returns the view of applications that connect to addr.
func (s *apacheSite) deployment(t *testing.T, column, addr string) *deployment {
	patient := rocketmq.WithRequestTimeout(30 * time.Second)
	cl, err := rocketmq.NewClient(rocketmq.WithNameServers(s.namesrv), operatorUser.Credentials(), patient)
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, cl.Close(context.Background())) })
	options, five := []rocketmq.Option{rocketmq.WithNameServers(addr), patient}, s.version != "4.9.7"
	return &deployment{column: column, publisher: options, subscriber: options, operator: options, admin: admin.New(cl), typed: five, packs: five}
}

// twoBrokers starts two masters and, since 5.0, a proxy in front of them.
func twoBrokers(t *testing.T, s *apacheSite) []*deployment {
	s.startNamesrv(t)
	_, startA := s.broker(t, "broker-a")
	_, startB := s.broker(t, "broker-b")
	together(t, startA, startB)
	direct := s.deployment(t, s.version, s.namesrv)
	if s.version == "4.9.7" {
		return []*deployment{direct}
	}
	// The proxy would create this topic, but gives up unless it appears at once.
	require.NoError(t, direct.admin.CreateTopic(t.Context(), admin.TopicConfig{Name: "DefaultHeartBeatSyncerTopic", Queues: 1}))
	s.proxy = s.startProxy(t)
	proxy := s.deployment(t, "Proxy "+s.version, s.proxy)
	direct.staticTopic, proxy.staticTopic = s.staticTopic, s.staticTopic
	return []*deployment{direct, proxy}
}

// startProxy starts Apache's proxy in cluster mode and returns the address of its remoting port.
func (s *apacheSite) startProxy(t *testing.T) string {
	dir, port := javaHome(t, "proxy"), freePort(t)
	conf := filepath.Join(dir, "proxy.json")
	writeFile(t, conf, fmt.Sprintf(`{"rocketMQClusterName": %q, "namesrvAddr": %q, "proxyMode": "cluster",
		"remotingListenPort": %d, "grpcServerPort": %d, "remotingAccessAddr": "127.0.0.1", "localServeAddr": "127.0.0.1",
		"remotingWaitTimeMillsInSendQueue": 20000, "remotingWaitTimeMillsInPullQueue": 20000, "remotingWaitTimeMillsInDefaultQueue": 20000,
		"grpcShutdownTimeSeconds": 0, "transactionDataMaxWaitClearMillis": 0}`,
		clusterName, s.namesrv, port, port+1))
	cmd := javaCommand(dir, fetchPOM(t, "grpc/java/proxy.xml", "proxy-", s.version), serverFlags("512m"), "org.apache.rocketmq.proxy.ProxyStartup", "-pc", conf)
	cmd.Env = append(cmd.Env, "RMQ_PROXY_HOME="+dir)
	startServer(t, "proxy-"+s.version, "startup successfully", cmd)
	return fmt.Sprint("127.0.0.1:", port)
}

func (s *apacheSite) staticTopic(t *testing.T, name string) (remap func()) {
	mqadmin(t, s.version, "updateStaticTopic", "-n", s.namesrv, "-t", name, "-qn", "4", "-b", "broker-a,broker-b")
	return func() { mqadmin(t, s.version, "remappingStaticTopic", "-n", s.namesrv, "-t", name, "-b", "broker-a") }
}

// leastAccounts are the users of ACL 1.0, which has no patterns for names.
const leastAccounts = `accounts:
  - accessKey: operator
    secretKey: operator-secret
    admin: true
  - accessKey: publisher
    secretKey: publisher-secret
    defaultTopicPerm: PUB
    defaultGroupPerm: DENY
  - accessKey: subscriber
    secretKey: subscriber-secret
    defaultTopicPerm: SUB
    defaultGroupPerm: SUB
    topicPerms:
      - ` + clusterName + `_REPLY_TOPIC=PUB
`

// secured starts a broker with the access control of its version.
func secured(t *testing.T, s *apacheSite) []*deployment {
	s.startNamesrv(t)
	_, start := s.broker(t, "broker-a", accessSettings[s.version]...)
	start()
	if s.version == "4.9.7" {
		return []*deployment{s.deployment(t, "ACL 1.0", s.namesrv).withUsers()}
	}
	d := s.deployment(t, "ACL 2.0", s.namesrv).withUsers()
	for _, u := range []testbroker.User{publisherUser, subscriberUser} {
		require.NoError(t, d.admin.CreateUser(t.Context(), admin.User{Name: u.Name}, u.Password))
		for resource, action := range u.Allow {
			resource = strings.Replace(resource, "DefaultCluster", clusterName, 1)
			require.NoError(t, d.admin.Grant(t.Context(), admin.Permission{User: u.Name, Resource: resource, Actions: []admin.Action{admin.Action(action)}}))
		}
	}
	return []*deployment{d}
}

// controlled starts two servers of one broker, whose master a controller in the name server chooses.
func controlled(t *testing.T, s *apacheSite) []*deployment {
	controller := fmt.Sprint("127.0.0.1:", freePort(t))
	s.startNamesrv(t, "enableControllerInNamesrv=true", "controllerDLegerGroup=controllers", "controllerDLegerPeers=n0-"+controller,
		"controllerDLegerSelfId=n0", "mappedFileSize=16777216", "scanNotActiveBrokerInterval=60000")
	settings := []string{"enableControllerMode=true", "controllerAddr=" + controller, "allAckInSyncStateSet=true", "brokerId=-1", "brokerRole=SLAVE"}
	master, startMaster := s.broker(t, "broker-a", settings...)
	replica, startReplica := s.broker(t, "broker-a", settings...)
	startMaster()
	startReplica()
	d := s.deployment(t, "Controller", s.namesrv).withoutAttributes()
	d.changeMaster = func(t *testing.T) {
		awaitCopy(t, d, master, replica)
		mqadmin(t, s.version, "electMaster", "-a", controller, "-b", "2", "-bn", "broker-a", "-c", clusterName)
	}
	return []*deployment{d}
}

// acting starts a master with a replica that acts for it while it is down.
func acting(t *testing.T, s *apacheSite) []*deployment {
	s.startNamesrv(t, "supportActingMaster=true")
	settings := []string{"enableSlaveActingMaster=true", "slaveReadEnable=true", "totalReplicas=2", "skipPreOnline=true"}
	master, startMaster := s.broker(t, "broker-a", settings...)
	replica, startReplica := s.broker(t, "broker-a", append(settings, "brokerId=1", "brokerRole=SLAVE")...)
	together(t, startMaster, startReplica)
	d := s.deployment(t, "Acting master", s.namesrv).withoutAttributes()
	d.stopMaster = func(t *testing.T) func() {
		awaitCopy(t, d, master, replica)
		master.broking.kill(t)
		return startMaster
	}
	return []*deployment{d}
}

// withoutAttributes is for replicas of 5.3.3, which stop copying topics at the first one with an attribute.
func (d *deployment) withoutAttributes() *deployment {
	d.typed, d.packs = false, false
	return d
}

// awaitCopy waits until a replica has the topics and messages of its master.
func awaitCopy(t *testing.T, d *deployment, master, replica *cluster) {
	const getAllTopicConfig, getBrokerRuntimeInfo = 21, 28
	state := func(c *cluster) (topics int, end string) {
		config, err := d.admin.Do(t.Context(), c.broker, admin.Request{Code: getAllTopicConfig})
		require.NoError(t, err)
		info, err := d.admin.Do(t.Context(), c.broker, admin.Request{Code: getBrokerRuntimeInfo})
		require.NoError(t, err)
		return strings.Count(string(config.Body), `"topicName":"app-`), logEnd.FindString(string(info.Body))
	}
	require.Eventually(t, func() bool {
		topics, end := state(master)
		copied, copiedEnd := state(replica)
		return copied >= topics && copiedEnd == end
	}, patience, 200*time.Millisecond)
}
