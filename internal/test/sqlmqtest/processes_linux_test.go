package sqlmqtest

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq/admin"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

const repository = "../../.."

// process is a program that is killed and started again. It ends with the test.
type process struct {
	e    *env
	name string
	args []string
	vars []string
	dir  string

	cmd   *exec.Cmd
	ended chan struct{}
	from  int64 // where the output of cmd begins in the log
}

func startProcess(e *env, dir, name string, vars []string, args ...string) *process {
	p := &process{e: e, name: name, args: args, vars: vars, dir: dir}
	p.start()
	e.t.Cleanup(func() {
		p.kill()
		if e.t.Failed() {
			text := p.output()
			e.t.Logf("the end of the output of %s:\n%s", name, text[max(0, len(text)-2000):])
		}
	})
	return p
}

func (p *process) start() {
	log, err := os.OpenFile(filepath.Join(p.dir, p.name+".log"), os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o600)
	require.NoError(p.e.t, err)
	defer log.Close()
	info, err := log.Stat()
	require.NoError(p.e.t, err)
	cmd, ended := exec.Command(p.args[0], p.args[1:]...), make(chan struct{})
	// Nothing is inherited, so NAMESRV_ADDR cannot lead to another cluster.
	cmd.Dir, cmd.Env, cmd.Stdout, cmd.Stderr = p.dir, append([]string{"HOME=" + p.dir}, p.vars...), log, log
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	require.NoError(p.e.t, cmd.Start())
	p.cmd, p.ended, p.from = cmd, ended, info.Size()
	go func() {
		_ = cmd.Wait() // see ProcessState
		close(ended)
	}()
}

func (p *process) output() []byte {
	text, _ := os.ReadFile(filepath.Join(p.dir, p.name+".log")) // start has created it
	return text[p.from:]
}

func (p *process) requireRunning() {
	select {
	case <-p.ended:
		p.e.t.Fatalf("%s has ended on its own: %v", p.name, p.cmd.ProcessState)
	default:
	}
}

func (p *process) await(text string) {
	p.e.until(p.name+" has started", func() bool {
		p.requireRunning()
		return bytes.Contains(p.output(), []byte(text))
	})
}

// kill sends SIGKILL, and waits for the end.
func (p *process) kill() {
	_ = p.cmd.Process.Kill() // it may have ended
	<-p.ended
}

var usedPorts sync.Map

// freePort returns a port with free neighbours, which brokers use, too. It is below those of
// outgoing connections, so that none takes it while its server is down.
func freePort() int {
next:
	for {
		port := 12000 + 4*rand.N(4000)
		if _, used := usedPorts.LoadOrStore(port, true); used {
			continue
		}
		for p := port - 2; p <= port+1; p++ {
			l, err := net.Listen("tcp", fmt.Sprint("127.0.0.1:", p))
			if err != nil {
				continue next
			}
			l.Close()
		}
		return port
	}
}

// broker is a broker process. rmqbroker has its name server inside, so that is killed with it.
type broker struct {
	*process
	namesrv, addr, ready string
}

// brokerConf writes the configuration that both kinds of brokers read.
func brokerConf(t *testing.T, dir string, port int, more ...string) string {
	name := filepath.Join(dir, "broker.conf")
	require.NoError(t, os.WriteFile(name, []byte(strings.Join(append(more,
		"brokerName=killed", "brokerIP1=127.0.0.1", "bindAddress=127.0.0.1", fmt.Sprint("listenPort=", port), fmt.Sprint("haListenPort=", port+1),
		"storePathRootDir="+filepath.Join(dir, "store"), "mappedFileSizeCommitLog=67108864", "diskMaxUsedSpaceRatio=95", "cleanFileForciblyEnable=false",
		"flushDiskType=SYNC_FLUSH", "messageDelayLevel="+strings.TrimSpace(strings.Repeat("1s ", 18)),
		// A broker that gives a transaction up loses its message, so it may ask for as long as a run takes.
		"transactionTimeOut=500", "transactionCheckInterval=300", "transactionCheckMax=100000",
	), "\n")+"\n"), 0o600))
	return name
}

// buildBroker returns the program rmqbroker.
func buildBroker(t *testing.T) string {
	program := filepath.Join(t.TempDir(), "rmqbroker")
	out, err := exec.Command("go", "-C", repository, "build", "-ldflags=-s -w", "-o", program, "./cmd/rmqbroker").CombinedOutput()
	require.NoError(t, err, "%s", out)
	return program
}

func startOurs(e *env, program, dir, namesrv string) *broker {
	port := freePort()
	p := startProcess(e, dir, "broker", nil, program, "-namesrv-listen", namesrv, "-c", brokerConf(e.t, dir, port))
	return &broker{p, namesrv, fmt.Sprint("127.0.0.1:", port), "rmqbroker ready"}
}

// fetchApache returns the class path of a version. It shares its cache with the interoperability suite.
func fetchApache(t *testing.T, version string) string {
	cache, err := os.UserCacheDir()
	require.NoError(t, err)
	dir := filepath.Join(cache, "gorocketmq-interop", version)
	lib, complete := filepath.Join(dir, "lib"), filepath.Join(dir, "complete")
	if _, err := os.Stat(complete); err != nil {
		out, err := exec.Command("mvn", "-q", "-B", "-f", repository+"/interop/pom.xml", "dependency:copy-dependencies",
			"-DincludeScope=runtime", "-Drocketmq.version="+version, "-DoutputDirectory="+lib).CombinedOutput()
		require.NoError(t, err, "%s", out)
		require.NoError(t, os.WriteFile(complete, nil, 0o600))
	}
	return filepath.Join(lib, "*")
}

func startApache(e *env, jars, dir, namesrv string) *broker {
	java := func(name, main, conf string) *process {
		return startProcess(e, dir, name, []string{"ROCKETMQ_HOME=" + dir}, "java", "-Duser.home="+dir, "-cp", jars, "-Xmx512m",
			"-XX:TieredStopAtLevel=1", "-XX:-UsePerfData", "-Dtls.server.mode=disabled", "--add-opens=java.base/java.nio=ALL-UNNAMED",
			"--add-opens=java.base/jdk.internal.ref=ALL-UNNAMED", "org.apache.rocketmq."+main, "-c", conf)
	}
	require.NoError(e.t, os.CopyFS(filepath.Join(dir, "conf"), os.DirFS(repository+"/interop/conf")))
	conf, port := filepath.Join(dir, "namesrv.conf"), freePort()
	require.NoError(e.t, os.WriteFile(conf, []byte(strings.Replace(namesrv, "127.0.0.1:", "bindAddress=127.0.0.1\nlistenPort=", 1)), 0o600))
	java("namesrv", "namesrv.NamesrvStartup", conf).await("boot success")
	p := java("broker", "broker.BrokerStartup", brokerConf(e.t, dir, port, "namesrvAddr="+namesrv, "brokerIP2=127.0.0.1",
		"waitTimeMillsInSendQueue=10000", "timerWheelEnable=false"))
	return &broker{p, namesrv, fmt.Sprint("127.0.0.1:", port), "boot success"}
}

// awaitRegistered waits until the broker has started and the name server lists it.
func (b *broker) awaitRegistered() {
	b.await(b.ready)
	a := admin.New(b.e.client)
	b.e.poll("the broker is registered", func() bool {
		// Not Cluster: Apache's broker on a busy machine takes too long to report its status.
		res, err := a.Do(b.e.ctx, b.namesrv, admin.Request{Code: wire.ReqGetBrokerClusterInfo})
		if err == nil && bytes.Contains(res.Body, []byte(b.addr)) {
			return true
		}
		// Apache 5.3 may not register until 10 s after its start, unless its permission is set.
		_, _ = a.Do(b.e.ctx, b.addr, admin.Request{Code: wire.ReqUpdateBrokerConfig, Body: []byte("brokerPermission=6")})
		return false
	})
}
