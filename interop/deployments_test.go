//go:build interop

package interop

import (
	"context"
	"flag"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/admin"
	"github.com/gorocketmq/rocketmq/internal/test/freeport"
	"github.com/gorocketmq/rocketmq/testbroker"

	"github.com/stretchr/testify/assert"
)

var (
	samplePaths = flag.Int("paths", 1, "TestDeployments checks each promise on so many paths at each deployment")
	allSites    = flag.Bool("sites", false, "TestDeployments checks all deployments, and also the slow promises and features")
	allCells    = flag.Bool("all", false, "like -sites, with all cells instead of a sample; other tests run at all versions instead of one")
)

// thorough reports whether TestDeployments checks more than each change needs.
func thorough() bool { return *allSites || *allCells }

// A site is the servers of Apache RocketMQ behind some columns of the table.
type site struct {
	name    string
	version string
	start   func(t *testing.T, s *apacheSite) []*deployment
	runs    func() bool
}

func always() bool       { return true }
func withAllCells() bool { return *allCells }

// The weekly workflow has a job for each of these.
var sites = []site{
	{"plain", "5.5.0", twoBrokers, always},
	{"plain", "5.3.3", twoBrokers, thorough},
	{"plain", "4.9.7", twoBrokers, always},
	{"grpc", "5.5.0", twoBrokersOverGRPC, withAllCells},
	{"grpc", "5.3.3", twoBrokersOverGRPC, withAllCells},
	{"acl", "4.9.7", secured, thorough},
	{"acl", "5.3.3", secured, thorough},
	{"acl", "5.5.0", securedGRPC, thorough},
	{"local", "5.5.0", localMode, thorough},
	{"nginx", "5.5.0", behindNginx, thorough},
	{"faults", "5.5.0", faulty, thorough},
	{"controller", "5.3.3", controlled, thorough},
	{"acting", "5.3.3", acting, thorough},
}

// TestDeployments checks the features and the promises at Apache's servers, and prints the table of
// features for the manual.
func TestDeployments(t *testing.T) {
	var results sync.Map           // by row and column
	columns := map[bool][]string{} // by whether they have gRPC
	ran := 0
	for i, s := range sites {
		if !slices.Contains(versions, s.version) || !s.runs() {
			continue
		}
		t.Run(s.name+"-"+s.version, func(t *testing.T) {
			ran++
			servers := &apacheSite{version: s.version}
			all := s.start(t, servers)
			// This comes first. A broker stores an undecided half message again before each check, and checks
			// no later one while that fails. So a large one that another cell has left would stop all checks.
			rounds := cellRounds(t, all, i == 0 || randomFor(t, t.Name()).IntN(3) == 0)
			tryRound(t, all, smallMessages, rounds[smallMessages])
			tryRound(t, all, "", slices.Concat(featureTests(t, all, false, &results), rounds[""]))
			tryRound(t, all, coldStore, rounds[coldStore])
			for _, try := range featureTests(t, all, true, &results) {
				try()
			}
			for _, d := range all {
				if hasGRPC := d.port != remotingPort; !slices.Contains(columns[hasGRPC], d.column) {
					columns[hasGRPC] = append(columns[hasGRPC], d.column)
				}
			}
			if thorough() {
				for _, e := range oneOrAll(t, s.name+s.version, servers.extras...) {
					t.Run(e.name, e.run)
				}
			}
		})
	}
	require.Positive(t, ran, "no site has run; check its name and INTEROP_VERSIONS, and whether it needs -sites or -all")
	printFeatures(columns[false], remotingPort, &results)
	printFeatures(columns[true], grpcPort, &results)
}

func TestWeeklyWorkflowHasAllSites(t *testing.T) {
	workflow, err := os.ReadFile("../.github/workflows/weekly.yml")
	require.NoError(t, err)
	for _, s := range sites {
		assert.Contains(t, string(workflow), "- "+s.name+"-"+s.version+"\n")
	}
}

// printFeatures prints the table of the deployments with a kind of port.
func printFeatures(columns []string, port portKind, results *sync.Map) {
	fmt.Printf("| Feature | %s |\n|%s\n", strings.Join(columns, " | "), strings.Repeat("---|", 1+len(columns)))
	for _, f := range features {
		if !f.needs.of(&deployment{port: port}, nil) {
			continue
		}
		fmt.Print("| ", f.row)
		for _, column := range columns {
			result, _ := results.LoadOrStore([2]string{f.row, column}, "?") // failed, or not run
			fmt.Print(" | ", result)
		}
		fmt.Println(" |")
	}
}

// featureTests returns the subtests of either the features that need a cluster to themselves or the others.
func featureTests(t *testing.T, all []*deployment, alone bool, results *sync.Map) (subtests []func()) {
	for _, d := range all {
		for _, f := range features {
			if f.alone != alone || !f.needs.of(d, nil) || f.slow && !thorough() {
				continue
			}
			subtests = append(subtests, func() {
				t.Run(d.column+"/"+testName(f.row), func(t *testing.T) { results.Store([2]string{f.row, d.column}, f.try(t, d)) })
			})
		}
	}
	return subtests
}

// cellRounds returns the subtests of the cells of a site's deployments, by the settings that the brokers need.
// The slow ones come first, so that they wait while the others run. They keep a small site up for another minute,
// so the flag -sites samples them only if sampleSlow is set.
func cellRounds(t *testing.T, all []*deployment, sampleSlow bool) map[brokerSettings][]func() {
	rounds := map[brokerSettings][]func(){}
	for _, d := range all {
		for _, c := range chooseCells(t, d, sampleSlow) {
			settings := c.settings
			if c.condition&evicted != 0 {
				settings = coldStore
			}
			require.Contains(t, []brokerSettings{"", smallMessages, coldStore}, settings, "TestDeployments has no such round")
			position := len(rounds[settings])
			if c.slow {
				position = 0
			}
			rounds[settings] = slices.Insert(rounds[settings], position, func() {
				t.Run(c.nameAt(d), func(t *testing.T) { c.try(t, d) })
			})
		}
	}
	return rounds
}

// trialsAtOnce is far above the number of cores, because trials mostly wait.
const trialsAtOnce = 48

// tryRound runs subtests while the brokers of a site have some settings.
func tryRound(t *testing.T, all []*deployment, settings brokerSettings, subtests []func()) {
	if settings != "" && len(subtests) > 0 {
		restore := all[0].configure(t, settings)
		defer restore()
	}
	var running errgroup.Group
	running.SetLimit(trialsAtOnce)
	for _, try := range subtests {
		running.Go(func() error {
			try()
			return nil
		})
	}
	require.NoError(t, running.Wait())
}

// chooseCells returns the cells that this run checks at a deployment.
func chooseCells(t *testing.T, d *deployment, sampleSlow bool) []cell {
	chosen := cells(t, d, everyCondition)
	for _, name := range knownFaults() {
		column, _, _ := strings.Cut(name, "/")
		isCell := slices.ContainsFunc(chosen, func(c cell) bool { return c.nameAt(d) == name })
		assert.True(t, isCell || strings.ReplaceAll(column, "_", " ") != d.column, "testdata/faults.txt names no cell: %s", name)
	}
	if *allCells {
		return chosen
	}
	chosen, _ = sample(t, d, chosen, *samplePaths)
	return slices.DeleteFunc(chosen, func(c cell) bool {
		wanted := sampleSlow || slices.Contains(knownFaults(), c.nameAt(d))
		return c.slow && !(*allSites && wanted)
	})
}

// apacheSite is a name server with its brokers.
type apacheSite struct {
	version string
	namesrv string
	extras  []extra
}

// An extra is a test that runs at a site after the table. The flag -all runs each extra of a site, and -sites one.
type extra struct {
	name string
	run  func(*testing.T)
}

func (s *apacheSite) startNamesrv(t *testing.T, settings ...string) {
	s.namesrv = startNamesrv(t, s.version, settings...)
}

// manyTrials are the settings with which a broker serves many trials at once on a small machine.
var manyTrials = []string{
	"waitTimeMillsInAdminBrokerQueue=60000", "waitTimeMillsInPullQueue=60000", "waitTimeMillsInLitePullQueue=60000",
	"waitTimeMillsInAckQueue=60000", "waitTimeMillsInTransactionQueue=60000", "osPageCacheBusyTimeOutMills=10000",
	"transactionCheckMax=600", // a check comes every second, also before the proxy has registered the producer
}

// siteBroker has the settings of all brokers of sites.
var siteBroker = slices.Concat([]string{"mappedFileSizeCommitLog=67108864", "mappedFileSizeConsumeQueue=60000", "enableLmq=true", "enableMultiDispatch=true"}, soonChecked, soonDecided, manyTrials)

// broker returns a broker that is not running yet, and the function that starts it.
func (s *apacheSite) broker(t *testing.T, name string, settings ...string) (c *cluster, start func()) {
	dir := javaHome(t, name)
	if os.Getenv("INTEROP_KEEP") == "" { // the stores of all sites together would take 30 GB
		t.Cleanup(func() { require.NoError(t, os.RemoveAll(filepath.Join(dir, "store"))) })
	}
	writeFile(t, filepath.Join(dir, "conf", "plain_acl.yml"), leastAccounts)
	c = &cluster{name: "apache " + s.version, apache: true, alias: name, namesrv: s.namesrv, broker: freeport.Addr(t)}
	c.store = filepath.Join(dir, "store")
	settings = slices.Concat(siteBroker, settings)
	return c, func() {
		c.broking = startApacheBroker(t, s.version, dir, c, c.store, settings...)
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
	direct := []rocketmq.Option{rocketmq.WithNameServers(s.namesrv), operatorUser.Credentials(), patient}
	cl, err := rocketmq.NewClient(direct...)
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, cl.Close(context.Background())) })
	options, five := []rocketmq.Option{rocketmq.WithNameServers(addr), patient}, s.version >= "5"
	return &deployment{
		column: column, publisher: options, subscriber: options, operator: options, admin: admin.New(cl), direct: direct,
		before5: !five, lacksLite: s.version < "5.5", typed: five, packs: five, proxied: addr != s.namesrv, likeApache: true,
	}
}

// twoMasters starts a name server and two masters.
func (s *apacheSite) twoMasters(t *testing.T) *deployment {
	s.startNamesrv(t)
	_, startA := s.broker(t, "broker-a")
	_, startB := s.broker(t, "broker-b")
	together(t, startA, startB)
	return s.deployment(t, s.version, s.namesrv)
}

// twoBrokers starts two masters and, since 5.0, a proxy in front of them.
func twoBrokers(t *testing.T, s *apacheSite) []*deployment {
	direct := s.twoMasters(t)
	if s.version == "4.9.7" {
		return []*deployment{direct}
	}
	p := s.proxy(t, direct.admin)
	p.start(t)
	p.warmUp(t)
	proxy := s.deployment(t, "Proxy "+s.version, p.remoting)
	direct.staticTopic, proxy.staticTopic = s.staticTopic, s.staticTopic
	if *allCells || s.version == "5.5.0" {
		s.extras = append(s.extras, extra{"examples", func(t *testing.T) { examplesBehindProxy(t, s, p, direct.admin) }})
	}
	if *allCells {
		return []*deployment{direct, proxy} // see twoBrokersOverGRPC
	}
	return append([]*deployment{direct, proxy}, s.overGRPC(direct, p)...)
}

// twoBrokersOverGRPC gives the columns with gRPC servers of their own. Each cell leaves topics behind, and
// after about 4,000 cells a broker on a small machine can take over 30 seconds to create another.
func twoBrokersOverGRPC(t *testing.T, s *apacheSite) []*deployment {
	direct := s.twoMasters(t)
	direct.staticTopic = s.staticTopic
	p := s.proxy(t, direct.admin)
	p.start(t)
	p.warmUp(t)
	return s.overGRPC(direct, p)
}

// overGRPC returns the deployments at a proxy whose clients enable gRPC.
func (s *apacheSite) overGRPC(direct *deployment, p *apacheProxy) []*deployment {
	grpc := direct.through("gRPC "+s.version, grpcPort, p.grpc)
	if s.version != "5.5.0" || !thorough() {
		return []*deployment{grpc}
	}
	s.extras = append(s.extras, extra{"java", func(t *testing.T) { withJavaOverGRPC(t, s, grpc, p.grpc) }})
	return []*deployment{grpc, direct.through("Both "+s.version, sharedPort, p.remoting)}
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
	_, start := s.broker(t, "broker-a", accessSettings[min(s.version, "5.3.3")]...)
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

// securedGRPC starts a proxy and a broker that both have access control. At 5.3.3, the proxy
// receives nothing from such a broker, also for Java's client.
func securedGRPC(t *testing.T, s *apacheSite) []*deployment {
	d := secured(t, s)[0]
	// A Streams sends the dead letter of a first message itself.
	require.NoError(t, d.admin.Grant(t.Context(), admin.Permission{User: subscriberUser.Name, Resource: "Topic:%DLQ%app-*", Actions: []admin.Action{"Pub"}}))
	p := s.proxy(t, d.admin)
	maps.Copy(p.config.Settings, securedProxy)
	p.start(t)
	p.warmUp(t)
	return []*deployment{d.through("gRPC ACL", grpcPort, p.grpc)}
}

// controlled starts two servers of one broker, whose master a controller in the name server chooses.
func controlled(t *testing.T, s *apacheSite) []*deployment {
	controller := freeport.Addr(t)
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
