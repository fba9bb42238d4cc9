package main

import (
	"cmp"
	"errors"
	"flag"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"strings"

	"github.com/gorocketmq/rocketmq/cmd/internal/shared"
	"github.com/gorocketmq/rocketmq/internal/broker/config"
	"github.com/gorocketmq/rocketmq/internal/console"
	"github.com/gorocketmq/rocketmq/internal/grpc/proxy"
	"github.com/gorocketmq/rocketmq/internal/server/acl"
	"github.com/gorocketmq/rocketmq/internal/server/conffile"
	"github.com/gorocketmq/rocketmq/internal/server/servertls"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// options holds the settings from the command line and the configuration file.
type options struct {
	namesrvListen string // "" starts no name server
	broker        config.Config
	tls           servertls.Settings
	access        acl.Settings
	console       console.Config // none without Addr
	grpcListen    string         // "" serves no gRPC clients
	proxy         proxy.Config
	topics        []wire.TopicConfig // to be created
	member        string             // replaces dLegerSelfId
	haPortSet     bool               // haListenPort is in the file; empty means no port
	verbose       bool
	warnings      []string
	groups        []groupFlag // to be created

	flags           *flag.FlagSet // after parsing
	unknown         []entry       // keys without effect
	namesrvOptional bool          // the port of the name server may be in use, by that of NAMESRV_ADDR
}

const usage = `rmqbroker runs a RocketMQ broker and, by default, a name server.
It works with the clients, brokers and tools of Apache RocketMQ.

Usage:
  rmqbroker [flags]
  rmqbroker store check|dump|stats DIR   inspect a store; see rmqbroker store -h
  rmqbroker replicas|promote BROKER      list servers, or change the master
  rmqbroker group COMMAND BROKER         manage an elected group; see group -h
  rmqbroker health                       check running servers; see health -h
  rmqbroker version                      print the version; also -version

Without flags, the name server listens on 127.0.0.1:9876 and the broker on
127.0.0.1:10911. Create topics with -topic, or let producers create them with
their first message (in Go: producer.WithAutoCreate). Data is stored in
%s

When both servers are ready, rmqbroker prints one line to standard output:

  rmqbroker ready namesrv=ADDR broker=ADDR [grpc=ADDR] store=DIR

The log goes to standard error. Ctrl-C (SIGINT) and SIGTERM stop the servers
cleanly; a second signal more than a second later stops them immediately.
Exit status: 0 after a clean shutdown, 1 after a failure, 2 for invalid usage.

Flags:
  -namesrv-listen ADDR  listen address of the name server (default %s);
                        "none" starts no name server and requires -n
  -n ADDRS              register with these name servers, separated by ";";
                        starts no name server unless -namesrv-listen is set.
                        Without -n and namesrvAddr, the broker also registers with
                        $NAMESRV_ADDR, unless only this machine can reach it
  -listen ADDR          listen address of the broker (default %s).
                        Clients connect to this address, or to an address of this
                        machine if it is 0.0.0.0. Port 0 selects a free port
  -fast-port=false      do not listen on the second port (port of -listen minus 2),
                        which Java clients with vipChannelEnabled=true use
  -metrics ADDR         serve metrics for Prometheus at http://ADDR/metrics, without
                        a password. ":5557" uses the host of -listen
  -topic NAME:QUEUES    create a topic; may be repeated. Existing topics keep their
                        queues and get missing ones. NAME:QUEUES:TYPE also sets the
                        type: normal, fifo, delay, transaction, priority or mixed
  -group NAME           create a consumer group; may be repeated. Append :fifo for
                        ordered delivery to gRPC clients, and :retries=N for the
                        retries before a message is a dead letter (default 16,
                        and no limit with :fifo)
  -store DIR            data directory, created if missing
  -c FILE               configuration file (broker.conf); flags take precedence
  -member NAME          dLegerSelfId, so that all members can use the same file
  -tls MODE             permissive: accept TLS and plain connections (default);
                        enforcing: require TLS; disabled
  -tls-cert FILE        certificate of both servers in PEM format
                        (default: self-signed)
  -tls-key FILE         private key in PEM format
  -tls-client-ca FILE   require client certificates signed by these CAs (PEM).
                        Needs -tls-cert, and implies -tls enforcing.
                        The broker is a client of the name server, so FILE must
                        accept its certificate, too (or that of tls.client.certPath)
  -grpc ADDR            serve the gRPC clients of RocketMQ 5, for example at
                        127.0.0.1:8081, or :8081 for all interfaces;
                        see docs/broker/GRPC.md
  -grpc-retry DELAYS    their retry delays, such as 10ms,1s (default: of the group)
  -grpc-poll DURATION   their longest wait for messages (default 20s)
  -grpc-validate-types  enforce the message.type of topics for them
  -console ADDR         serve the web console, for example at 127.0.0.1:8080, and
                        print its URL after the ready line;
                        see docs/reference/CONSOLE.md
  -console-write        allow changes in the console, such as sending messages
  -console-public       let other machines into the console although the broker has
                        neither access control nor client certificates
  -console-host NAME    a further host name of the console; may be repeated
  -v                    log normal events, too, not only warnings and errors
  -h, -help             print this help

Supported keys of the configuration file, with the same meaning as in Apache:
%s
The tls. keys are Java system properties in Apache RocketMQ, or in a separate
file. tls.config.file=FILE reads such a file.

If brokerIP1 is set and bindAddress is not, the broker listens on all
interfaces. Other keys have no effect and cause a warning. rmqbroker does not
start with settings that require unsupported features, such as the controller,
or with a misspelt key on which security or durability depends.

With these keys, clients need a password and permissions. aclEnable=true reads
accounts from plain_acl.yml next to the configuration file. See docs/broker/ACCESS.md.

  authenticationEnabled=true
  authorizationEnabled=true
  initAuthenticationUser={"username":"admin","password":"..."}

To copy all messages to a second broker, start it with the same brokerName and
brokerClusterName, brokerRole=SLAVE and brokerId=1, and the same name servers.
Slaves connect to the port after that of -listen, or to haListenPort.
rmqbroker replicas BROKER lists both, and rmqbroker promote BROKER makes the
slave the master, for maintenance or if the master is lost.

Three or five brokers elect their master if they have the same brokerName, the
same name servers, and these keys. Each needs its own dLegerSelfId and store:

  enableDLegerCommitLog=true
  dLegerPeers=n0-10.0.0.1:40911;n1-10.0.0.2:40911;n2-10.0.0.3:40911

By default, a member listens on its host in dLegerPeers. It prints the ready
line without waiting for the others, and logs each new leader.

Examples:
  rmqbroker
  rmqbroker -store /var/lib/rmq -listen 10.0.0.5:10911 -namesrv-listen 10.0.0.5:9876
  rmqbroker -topic orders:8 -topic payments:4
  rmqbroker -namesrv-listen none -n "ns1:9876;ns2:9876" -c broker.conf
`

const defaultNamesrvListen = "127.0.0.1:9876"

// errUsage is wrapped by errors about the command line and the configuration file.
var errUsage = errors.New("bad usage")

// parse parses the command line. If help was requested, it prints the help text to
// help and returns flag.ErrHelp.
func parse(args []string, help io.Writer) (*options, error) {
	o := &options{broker: config.Default()}
	o.broker.Store.Dir = defaultStore()
	fs := flag.NewFlagSet("rmqbroker", flag.ContinueOnError)
	fs.SetOutput(io.Discard)
	namesrv := fs.String("namesrv-listen", defaultNamesrvListen, "")
	others := fs.String("n", "", "")
	listen := fs.String("listen", o.broker.Listen, "")
	dir := fs.String("store", "", "")
	conf := fs.String("c", "", "")
	metrics := fs.String("metrics", "", "")
	fastPort := fs.Bool("fast-port", true, "")
	fs.Func("topic", "", o.addTopic)
	fs.Func("group", "", o.addGroup)
	fs.StringVar(&o.member, "member", "", "")
	o.consoleFlags(fs)
	o.grpcFlags(fs)
	fs.BoolVar(&o.verbose, "v", false, "")
	var tlsFlags []conffile.Entry // applied after the file
	for name, keys := range tlsKeysOf {
		fs.Func(name, "", func(v string) error {
			for _, p := range keys {
				if p.Value == "" {
					p.Value = v
				}
				tlsFlags = append(tlsFlags, p)
			}
			return nil
		})
	}
	if err := fs.Parse(args); errors.Is(err, flag.ErrHelp) {
		fmt.Fprintf(help, usage, o.broker.Store.Dir, defaultNamesrvListen, o.broker.Listen, keyList())
		return nil, err
	} else if err != nil {
		return nil, fmt.Errorf("%w: %w%s", errUsage, err, similarFlag(fs, err))
	}
	if fs.NArg() > 0 {
		return nil, fmt.Errorf("%w: unexpected argument %q", errUsage, fs.Arg(0))
	}
	set := map[string]bool{}
	fs.Visit(func(f *flag.Flag) { set[f.Name] = true })
	o.flags = fs
	// These are probably unset variables, which must not turn off access control.
	if set["c"] && *conf == "" {
		return nil, fmt.Errorf("%w: -c is empty", errUsage)
	}
	if slices.Contains(tlsFlags, conffile.Entry{Key: "tls.server.trustCertPath"}) {
		return nil, fmt.Errorf("%w: -tls-client-ca is empty", errUsage)
	}

	if *dir != "" {
		o.broker.Store.Dir = *dir
	}
	if *conf != "" {
		if err := o.loadConf(*conf); err != nil {
			return nil, fmt.Errorf("%w: %w", errUsage, err)
		}
	}
	for _, p := range tlsFlags {
		if _, err := o.tls.Set(p.Key, p.Value); err != nil {
			return nil, fmt.Errorf("%w: %w", errUsage, err)
		}
	}
	if set["tls-client-ca"] {
		if o.tls.CertPath == "" {
			return nil, fmt.Errorf("%w: -tls-client-ca needs -tls-cert and -tls-key", errUsage)
		}
		o.tls.Mode = cmp.Or(o.tls.Mode, "enforcing")
	}
	if why := o.tls.Loophole(); why != "" {
		return nil, fmt.Errorf("%w: clients without a certificate of your CA would be admitted: %s", errUsage, why)
	}
	o.broker.FastPort = *fastPort
	if *dir != "" {
		o.broker.Store.Dir = *dir
	}
	if set["listen"] {
		o.broker.Listen, o.broker.AdvertiseAddr = *listen, ""
	}
	if err := o.defaultHAPort(); err != nil {
		return nil, err
	}
	if err := o.setMetrics(*metrics); err != nil {
		return nil, err
	}
	if set["n"] {
		o.broker.NameServers = splitAddrs(*others)
	}
	o.namesrvListen = *namesrv
	if o.namesrvListen == "none" || !set["namesrv-listen"] && len(o.broker.NameServers) > 0 {
		o.namesrvListen = ""
	}
	if !set["n"] && len(o.broker.NameServers) == 0 {
		o.nameServersFromEnv(set["namesrv-listen"])
	}
	if o.broker.Election.Enabled && len(o.broker.NameServers) == 0 {
		o.warnings = append(o.warnings, "this member registers only with its own name server; list those of all members in namesrvAddr or -n")
	}
	return o, o.check()
}

// given reports whether a flag is on the command line.
func (o *options) given(name string) (found bool) {
	if o.flags != nil {
		o.flags.Visit(func(f *flag.Flag) { found = found || f.Name == name })
	}
	return found
}

// haListen returns the address for slaves of a broker that listens at an address: the next
// port, or any if that is what the broker has.
func haListen(listen string) string {
	_, port, _ := net.SplitHostPort(listen)
	n, err := strconv.Atoi(port)
	switch {
	case err != nil || n == 65535:
		return ""
	case n > 0:
		n++
	}
	return ":" + strconv.Itoa(n)
}

// tlsKeysOf maps each TLS flag to the settings it changes. An empty value stands
// for that of the flag.
var tlsKeysOf = map[string][]conffile.Entry{
	"tls":      {{Key: "tls.server.mode"}},
	"tls-cert": {{Key: "tls.server.certPath"}},
	"tls-key":  {{Key: "tls.server.keyPath"}},
	"tls-client-ca": {
		{Key: "tls.server.trustCertPath"}, {Key: "tls.server.authClient", Value: "true"}, {Key: "tls.server.need.client.auth", Value: "require"},
	},
}

// similarFlag suggests a flag with a similar name for an unknown one.
func similarFlag(fs *flag.FlagSet, err error) string {
	var names []string
	fs.VisitAll(func(f *flag.Flag) { names = append(names, f.Name) })
	if unknown, ok := strings.CutPrefix(err.Error(), "flag provided but not defined: -"); ok {
		if slices.Contains([]string{"enable-proxy", "pc", "proxyConfigPath", "pm", "proxyMode"}, unknown) {
			return "; to serve gRPC clients as Apache's proxy does, use -grpc :8081"
		}
		if s := shared.Closest(unknown, names); s != "" {
			return "; did you mean -" + s + "?"
		}
	}
	return ""
}

// setMetrics applies the value of -metrics, if there is one.
func (o *options) setMetrics(addr string) error {
	if addr == "" {
		return nil
	}
	host, port, err := net.SplitHostPort(addr)
	if err == nil {
		_, err = o.broker.Set("metricsPromExporterPort", port)
	}
	if err != nil {
		return fmt.Errorf("%w: -metrics %q: want host:port or :port, for example :5557", errUsage, addr)
	}
	o.broker.Metrics.Enabled, o.broker.Metrics.Host = true, host
	return nil
}

func (o *options) check() error {
	errs := []error{o.checkGRPC()}
	addr := func(name, a string) {
		if _, _, err := net.SplitHostPort(a); err != nil || strings.Contains(a, "://") {
			errs = append(errs, fmt.Errorf("%s %q: want host:port", name, a))
		}
	}
	if o.namesrvListen != "" {
		addr("-namesrv-listen", o.namesrvListen)
	} else if len(o.broker.NameServers) == 0 {
		errs = append(errs, errors.New("no name server, so clients cannot find the broker; set -n or -namesrv-listen"))
	}
	for _, a := range o.broker.NameServers {
		addr("name server", a)
	}
	addr("-listen", o.broker.Listen)
	if o.console.Addr != "" {
		addr("-console", o.console.Addr)
	} else if o.console.Writable || o.console.Public || len(o.console.Hosts) > 0 {
		errs = append(errs, errors.New("-console-write, -console-public and -console-host need -console"))
	}
	if o.member != "" && !o.broker.Election.Enabled {
		errs = append(errs, errors.New("-member needs a configuration file with enableDLegerCommitLog=true"))
		for _, w := range o.warnings { // the key may be misspelt
			errs = append(errs, errors.New(w))
		}
	}
	if e := o.broker.Election; e.Enabled && e.Self == "" {
		errs = append(errs, errors.New("a member needs its name in dLegerPeers; pass it with -member, or set dLegerSelfId"))
	}
	if err := errors.Join(errs...); err != nil {
		return fmt.Errorf("%w: %w", errUsage, err)
	}
	return nil
}

func splitAddrs(s string) []string {
	return strings.FieldsFunc(s, func(r rune) bool { return r == ';' || r == ',' || r == ' ' })
}

// defaultStore returns the directory where programs keep their state on this
// system.
func defaultStore() string {
	if dir := os.Getenv("XDG_STATE_HOME"); filepath.IsAbs(dir) {
		return filepath.Join(dir, "rmqbroker")
	}
	if runtime.GOOS == "windows" || runtime.GOOS == "darwin" {
		if dir, err := os.UserConfigDir(); err == nil {
			return filepath.Join(dir, "rmqbroker")
		}
	}
	if home, err := os.UserHomeDir(); err == nil {
		return filepath.Join(home, ".local", "state", "rmqbroker")
	}
	return "rmqdata"
}

// keyList formats the supported configuration keys for the help text.
func keyList() string {
	var b strings.Builder
	width := 0
	for _, k := range knownKeys() {
		if width == 0 || width+len(k) > 76 {
			if width > 0 {
				b.WriteByte('\n')
			}
			b.WriteString(" ")
			width = 1
		}
		b.WriteString(" " + k)
		width += 1 + len(k)
	}
	return b.String() + "\n"
}
