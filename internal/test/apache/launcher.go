// Package apache launches any release of Apache RocketMQ on loopback, for tests and benchmarks. It needs
// Java 25 and Maven 3.10.
//
// It downloads the jars, writes the configuration and returns the command. Callers run that command in
// the way they run rmqbroker.
//
// The package imports only the standard library, because bench/compare.sh copies it into older commits.
package apache

import (
	"cmp"
	"context"
	_ "embed"
	"encoding/json"
	"fmt"
	"maps"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
)

// A Launcher prepares the servers of one release.
type Launcher struct {
	// Release is a full version, such as 5.1.3. Each program is downloaded by itself, because Maven Central
	// lacks some programs of some releases.
	Release string
	// Home is the directory for configuration and logs. It is created if necessary.
	Home string
	// Heap is the size of the heap of a broker or proxy, such as "2g". The default suits tests.
	Heap string
	// Benchmark runs the JVM for the highest throughput. By default it starts quickly, and idles cheaply.
	Benchmark bool
}

// A Server is a program that has not been started.
type Server struct {
	Cmd *exec.Cmd
	// Ready is the text that the program prints when it has started.
	Ready string
}

// NameServer returns a name server that listens on addr. Settings have the form KEY=VALUE.
func (l Launcher) NameServer(ctx context.Context, addr string, settings ...string) (Server, error) {
	port, err := portOf(addr)
	if err != nil {
		return Server{}, err
	}
	defaults := []string{"bindAddress=127.0.0.1", fmt.Sprint("listenPort=", port)}
	file, err := l.writeFile(fmt.Sprintf("namesrv-%d.conf", port), slices.Concat(defaults, settings)...)
	if err != nil {
		return Server{}, err
	}
	cmd, err := l.java(ctx, RocketMQ("namesrv", nameServerRelease(l.Release)), "256m", "namesrv.NamesrvStartup", "-c", file)
	return Server{cmd, "boot success"}, err
}

// nameServerRelease returns the release of the name server for brokers of a release. Maven Central lacks
// the name server of many releases, and a later one of the same line serves their brokers.
func nameServerRelease(release string) string {
	switch {
	case release < "5":
		return "4.9.7"
	case release < "5.4":
		return "5.3.3"
	}
	return "5.5.0"
}

// A Broker is the configuration of a broker. rmqbroker reads the same settings.
type Broker struct {
	Name       string
	Addr       string // with a port from package freeport
	NameServer string
	Store      string   // the directory
	Settings   []string // as KEY=VALUE; the last value of a key counts
}

// Config returns the lines of the broker's configuration file.
func (b Broker) Config() ([]string, error) {
	port, err := portOf(b.Addr)
	if err != nil {
		return nil, err
	}
	return append([]string{
		"brokerName=" + b.Name,
		"brokerIP1=127.0.0.1",
		"brokerIP2=127.0.0.1",
		"bindAddress=127.0.0.1",
		fmt.Sprint("listenPort=", port),
		fmt.Sprint("haListenPort=", port+1),
		"namesrvAddr=" + b.NameServer,
		"storePathRootDir=" + b.Store,
		"storePathCommitLog=" + filepath.Join(b.Store, "commitlog"),
		// How full this machine's disk is must not make the broker delete unread messages.
		"diskMaxUsedSpaceRatio=95",
		"cleanFileForciblyEnable=false",
	}, b.Settings...), nil
}

// Broker returns a broker. When it is ready, name servers may not list it yet; see [AwaitBroker].
func (l Launcher) Broker(ctx context.Context, b Broker) (Server, error) {
	file, err := l.writeBrokerConfig(b)
	if err != nil {
		return Server{}, err
	}
	cmd, err := l.java(ctx, RocketMQ("broker", l.Release), cmp.Or(l.Heap, "512m"), "broker.BrokerStartup", "-c", file)
	return Server{cmd, "boot success"}, err
}

// lessCPU has the settings that keep an idle broker of 5.x from taking CPU time from the tests.
var lessCPU = []string{
	// By default, an idle broker spends a third of a core on saving its timers every second.
	"timerFlushIntervalMs=60000",
	// A thread spins for the first of these intervals, which lasts 10 s by default at 5.5.0.
	"transactionMetricFlushInterval=1000",
}

func (l Launcher) writeBrokerConfig(b Broker) (file string, err error) {
	if !l.Benchmark {
		b.Settings = slices.Concat(lessCPU, b.Settings)
	}
	lines, err := b.Config()
	if err != nil {
		return "", err
	}
	return l.writeFile("broker-"+strings.ReplaceAll(b.Addr, ":", "-")+".conf", lines...)
}

// A Proxy is the configuration of a proxy.
type Proxy struct {
	Cluster    string // the default is DefaultCluster
	NameServer string
	Remoting   string // the address for both protocols
	GRPC       string // the address for gRPC alone
	// Local is the broker that runs inside the proxy. Without it the proxy is in cluster mode, and ends at its
	// start unless the name server lists a broker.
	Local    *Broker
	Settings map[string]any
}

// Proxy returns a proxy, which exists since 5.0.
func (l Launcher) Proxy(ctx context.Context, p Proxy) (Server, error) {
	remotingPort, err := portOf(p.Remoting)
	if err != nil {
		return Server{}, err
	}
	grpcPort, err := portOf(p.GRPC)
	if err != nil {
		return Server{}, err
	}
	settings := map[string]any{
		"proxyMode":           "cluster",
		"rocketMQClusterName": cmp.Or(p.Cluster, "DefaultCluster"),
		"namesrvAddr":         p.NameServer,
		"remotingListenPort":  remotingPort,
		"grpcServerPort":      grpcPort,
		"remotingAccessAddr":  "127.0.0.1",
		"localServeAddr":      "127.0.0.1",
	}
	if p.Local != nil {
		settings["proxyMode"] = "local"
		settings["brokerConfigPath"], err = l.writeBrokerConfig(*p.Local)
		if err != nil {
			return Server{}, err
		}
	}
	maps.Copy(settings, p.Settings)
	text, err := json.Marshal(settings)
	if err != nil {
		return Server{}, err
	}
	file, err := l.writeFile(fmt.Sprintf("proxy-%d.json", grpcPort), string(text))
	if err != nil {
		return Server{}, err
	}
	cmd, err := l.java(ctx, RocketMQ("proxy", l.Release), cmp.Or(l.Heap, "1g"), "proxy.ProxyStartup", "-pc", file)
	return Server{cmd, "startup successfully"}, err
}

// java returns the command of a server. ctx only limits the download.
func (l Launcher) java(ctx context.Context, program Artifact, heap, main string, args ...string) (*exec.Cmd, error) {
	classPath, err := ClassPath(ctx, program)
	if err != nil {
		return nil, err
	}
	flags := []string{
		"-Xms" + heap, "-Xmx" + heap, "-XX:MaxDirectMemorySize=1g",
		"--add-opens=java.base/java.nio=ALL-UNNAMED", "--add-opens=java.base/jdk.internal.ref=ALL-UNNAMED",
		"--add-opens=java.base/sun.nio.ch=ALL-UNNAMED",
	}
	main = "org.apache.rocketmq." + main
	if l.Benchmark {
		return command(l.Home, classPath, append(flags, "-XX:+UseG1GC"), main, args), nil
	}
	flags = append(flags, "-Dtls.server.mode=disabled") // generating keys takes half of the start
	return Java(l.Home, classPath, flags, main, args...), nil
}

// quickStart returns the flags for a JVM that runs for minutes at most.
func quickStart() []string {
	return []string{
		"-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-XX:-UsePerfData",
		"-XX:+UnlockDiagnosticVMOptions", "-XX:-BytecodeVerificationRemote",
	}
}

// Java returns the command for a JVM that starts quickly. It reads its configuration from home and writes its
// logs there; see [MakeHome].
func Java(home, classPath string, flags []string, main string, args ...string) *exec.Cmd {
	return command(home, classPath, slices.Concat(quickStart(), classDataFlags(classPath), flags), main, args)
}

func command(home, classPath string, flags []string, main string, args []string) *exec.Cmd {
	all := slices.Concat([]string{"-Duser.home=" + home, "-cp", classPath}, flags, []string{main}, args)
	cmd := exec.Command("java", all...)
	cmd.Dir = home
	// NAMESRV_ADDR could lead to another cluster.
	cmd.Env = slices.DeleteFunc(os.Environ(), func(variable string) bool {
		return strings.HasPrefix(variable, "NAMESRV_ADDR=") || strings.HasPrefix(variable, "JAVA_TOOL_OPTIONS=")
	})
	cmd.Env = append(cmd.Env, "ROCKETMQ_HOME="+home, "RMQ_PROXY_HOME="+home)
	return cmd
}

//go:embed logback.xml
var logback []byte

// MakeHome creates the files without which servers and tools of 4.x do not start.
func MakeHome(home string) error {
	conf := filepath.Join(home, "conf")
	if err := os.MkdirAll(conf, 0o755); err != nil {
		return err
	}
	for _, program := range []string{"namesrv", "broker", "tools"} {
		file := filepath.Join(conf, "logback_"+program+".xml")
		if exists(file) { // a JVM may be reading it
			continue
		}
		if err := os.WriteFile(file, logback, 0o644); err != nil {
			return err
		}
	}
	return nil
}

// writeFile writes lines to a file in the home directory, and returns its path.
func (l Launcher) writeFile(name string, lines ...string) (path string, err error) {
	if err := MakeHome(l.Home); err != nil {
		return "", err
	}
	path = filepath.Join(l.Home, name)
	return path, os.WriteFile(path, []byte(strings.Join(lines, "\n")+"\n"), 0o644)
}

func portOf(addr string) (int, error) {
	_, port, err := net.SplitHostPort(addr)
	if err != nil {
		return 0, err
	}
	return strconv.Atoi(port)
}
