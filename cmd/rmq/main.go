// Command rmq administers RocketMQ clusters, sends and reads messages, and runs a
// cluster for development. It works with rmqbroker and with Apache RocketMQ. Run it
// without arguments for help.
package main

import (
	"context"
	"io"
	"os"
	"os/signal"
	"slices"
	"syscall"
	"time"

	"golang.org/x/term"

	"github.com/gorocketmq/rocketmq/internal/base/textfile"
)

// process is what rmq sees of the operating system.
type process struct {
	args           []string // without the name of the program
	getenv         func(string) string
	stdin          io.Reader
	stdout, stderr io.Writer
	interactive    bool // stdin is a terminal
	terminal       bool // stdout is a terminal
	watched        bool // stderr is a terminal
}

// variable returns the value of an environment variable, without a final line end.
func (p *process) variable(name string) string { return textfile.Value(p.getenv(name)) }

func main() {
	signals := []os.Signal{os.Interrupt, syscall.SIGTERM}
	if !signal.Ignored(syscall.SIGHUP) { // as under nohup
		signals = append(signals, syscall.SIGHUP)
	}
	ctx, stop := signal.NotifyContext(context.Background(), signals...)
	// A later signal kills the process. The pause is for timeout(1), which sends each twice.
	context.AfterFunc(ctx, func() { time.AfterFunc(time.Second, stop) })
	p := &process{
		args: os.Args[1:], getenv: os.Getenv, stdin: os.Stdin, stdout: os.Stdout, stderr: os.Stderr,
		interactive: isTerminal(os.Stdin), terminal: isTerminal(os.Stdout), watched: isTerminal(os.Stderr),
	}
	os.Exit(p.run(ctx, rootCommand()))
}

func isTerminal(f *os.File) bool { return term.IsTerminal(int(f.Fd())) }

// run runs the command line and returns the exit code.
func (p *process) run(ctx context.Context, root command) int {
	args := p.args
	if len(args) > 0 && args[0] == "help" {
		args = slices.Concat([]string{"--help"}, args[1:])
	}
	if len(args) > 0 && args[0] == "--version" {
		args = slices.Concat([]string{"version"}, args[1:])
	}
	app := root.build(p)
	enableCompletion(app, p)
	return p.report(app.Run(ctx, slices.Concat([]string{"rmq"}, args)))
}

func rootCommand() command {
	return command{
		use: "rmq", summary: "Work with RocketMQ clusters",
		details: "If messages are not consumed, or something else is wrong, start with rmq doctor.\n\nExit codes: 0 success, 1 failure, 2 invalid usage, 3 partial success,\n4 not found, 5 access denied.",
		examples: []string{
			"rmq dev",
			"rmq topic create orders",
			"rmq send orders hello",
			"rmq tail orders --from 10m",
			"rmq lag -n mq.example.com:9876 -o json",
			"rmq doctor",
		},
		flags: globalFlags(),
		sub: []command{
			devCommand(), sendCommand(), requestCommand(), tailCommand(), consumeCommand(), lagCommand(), doctorCommand(), topCommand(),
			topicCommand(), groupCommand(), msgCommand(), dlqCommand(), clusterCommand(), aclCommand(),
			consoleCommand(), proxyCommand(), benchCommand(), storeCommand(), contextCommand(), versionCommand(),
		},
	}
}
