package sqlmqtest

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq/internal/test/apache"
	"github.com/gorocketmq/rocketmq/internal/test/freeport"
	"github.com/gorocketmq/rocketmq/internal/test/proc"
)

const repository = "../../.."

// process is a program that is killed and started again. It ends with the test.
type process struct {
	*proc.Process
	e    *env
	name string
	args []string
	vars []string
	dir  string
}

func startProcess(e *env, dir, name string, vars []string, args ...string) *process {
	p := &process{e: e, name: name, args: args, vars: vars, dir: dir}
	p.start()
	e.t.Cleanup(func() {
		p.Kill()
		if e.t.Failed() {
			text := p.Output()
			e.t.Logf("the end of the output of %s:\n%s", name, text[max(0, len(text)-2000):])
		}
	})
	return p
}

func (p *process) start() {
	cmd := exec.Command(p.args[0], p.args[1:]...)
	// Nothing is inherited, so NAMESRV_ADDR cannot lead to another cluster.
	cmd.Dir, cmd.Env = p.dir, append([]string{"HOME=" + p.dir}, p.vars...)
	started, err := proc.StartLogged(cmd, filepath.Join(p.dir, p.name+".log"))
	require.NoError(p.e.t, err)
	p.Process = started
}

func (p *process) requireRunning() {
	if p.Ended() {
		p.e.t.Fatalf("%s has ended on its own: %v", p.name, p.Wait())
	}
}

func (p *process) await(text string) {
	_, err := p.Await(p.e.ctx, text)
	require.NoError(p.e.t, err, p.name)
	p.requireRunning()
}

// broker is a broker process. rmqbroker has its name server inside, so that is killed with it.
type broker struct {
	*process
	namesrv, addr, ready string
}

// brokerConfig returns the configuration of both kinds of brokers.
func brokerConfig(t *testing.T, dir string) apache.Broker {
	return apache.Broker{Name: "killed", Addr: freeport.Addr(t), Store: filepath.Join(dir, "store"), Settings: []string{
		"mappedFileSizeCommitLog=67108864", "flushDiskType=SYNC_FLUSH", "messageDelayLevel=" + strings.TrimSpace(strings.Repeat("1s ", 18)),
		// A broker that gives a transaction up loses its message, so it may ask for as long as a run takes.
		"transactionTimeOut=500", "transactionCheckInterval=300", "transactionCheckMax=100000",
	}}
}

// buildBroker returns the program rmqbroker.
func buildBroker(t *testing.T) string {
	program := filepath.Join(t.TempDir(), "rmqbroker")
	out, err := exec.Command("go", "-C", repository, "build", "-ldflags=-s -w", "-o", program, "./cmd/rmqbroker").CombinedOutput()
	require.NoError(t, err, "%s", out)
	return program
}

func startOurs(e *env, program, dir, namesrv string) *broker {
	config := brokerConfig(e.t, dir)
	lines, err := config.Config()
	require.NoError(e.t, err)
	file := filepath.Join(dir, "broker.conf")
	require.NoError(e.t, os.WriteFile(file, []byte(strings.Join(lines, "\n")+"\n"), 0o600))
	p := startProcess(e, dir, "broker", nil, program, "-namesrv-listen", namesrv, "-c", file)
	return &broker{p, namesrv, config.Addr, "rmqbroker ready"}
}

// startApache starts a broker without its own timers, which the kill tests do not need.
func startApache(e *env, release, dir, namesrv string) *broker {
	return startApacheWith(e, release, dir, namesrv, "timerWheelEnable=false")
}

func startApacheWith(e *env, release, dir, namesrv string, settings ...string) *broker {
	launcher := apache.Launcher{Release: release, Home: dir}
	server, err := launcher.NameServer(e.ctx, namesrv)
	require.NoError(e.t, err)
	startProcess(e, dir, "namesrv", server.Cmd.Env, server.Cmd.Args...).await(server.Ready)

	config := brokerConfig(e.t, dir)
	config.NameServer = namesrv
	config.Settings = append(config.Settings, "waitTimeMillsInSendQueue=10000")
	config.Settings = append(config.Settings, settings...)
	server, err = launcher.Broker(e.ctx, config)
	require.NoError(e.t, err)
	p := startProcess(e, dir, "broker", server.Cmd.Env, server.Cmd.Args...)
	return &broker{p, namesrv, config.Addr, server.Ready}
}

// awaitRegistered waits until the broker has started and the name server lists it.
func (b *broker) awaitRegistered() {
	b.await(b.ready)
	require.NoError(b.e.t, apache.AwaitBroker(b.e.ctx, b.namesrv, b.addr))
}
