package main

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/urfave/cli/v3"

	"github.com/gorocketmq/rocketmq/internal/base/timetext"
)

// The constructors take a flag as the help shows it: "group,g GROUP" has a name, a short
// name and a placeholder. The placeholder selects what the shell completes.

func stringFlag(spec, value, usage string) *cli.StringFlag {
	return describe(&cli.StringFlag{Value: value}, spec, usage)
}

func boolFlag(spec, usage string) *cli.BoolFlag { return describe(&cli.BoolFlag{}, spec, usage) }

func listFlag(spec, usage string) *cli.StringSliceFlag {
	return describe(&cli.StringSliceFlag{}, spec, usage+"; may be repeated")
}

func pairsFlag(spec, usage string) *cli.StringMapFlag {
	return describe(&cli.StringMapFlag{}, spec+" NAME=VALUE", usage+"; may be repeated")
}

func intFlag(spec string, value, least int, usage string) *cli.IntFlag {
	return describe(&cli.IntFlag{Value: value, Validator: func(n int) error {
		if n < least || n > 1<<31-1 {
			return fmt.Errorf("want a number from %d to %d", least, 1<<31-1)
		}
		return nil
	}}, spec, usage)
}

// durationValue is the value of a flag in the syntax of package timetext.
type durationValue struct{ d *time.Duration }

type durationFlagType = cli.FlagBase[time.Duration, cli.NoConfig, durationValue]

func (durationValue) Create(d time.Duration, p *time.Duration, _ cli.NoConfig) cli.Value {
	*p = d
	return durationValue{p}
}

func (durationValue) ToString(d time.Duration) string { return d.String() }
func (v durationValue) String() string                { return v.d.String() }
func (v durationValue) Get() any                      { return *v.d }

func (v durationValue) Set(s string) (err error) {
	*v.d, err = timetext.ParseDuration(s)
	return err
}

func durationFlag(spec string, value time.Duration, usage string) *durationFlagType {
	return describe(&durationFlagType{Value: value, Validator: func(d time.Duration) error {
		if d <= 0 {
			return errors.New("want a positive duration, such as 30s")
		}
		return nil
	}}, spec+" DURATION", usage)
}

// choiceFlag accepts the values that its placeholder lists: "output table|json".
func choiceFlag(spec, value, usage string) *cli.StringFlag {
	f := stringFlag(spec, value, usage)
	choices := strings.Split(placeholder(f), "|")
	f.Validator = func(s string) error {
		if !slices.Contains(choices, s) {
			return fmt.Errorf("want one of %s", strings.Join(choices, ", "))
		}
		return nil
	}
	return f
}

func yesFlag() cli.Flag { return boolFlag("yes,y", "do not ask for confirmation") }

func dryRunFlag() cli.Flag { return boolFlag("dry-run", "show what would happen, and change nothing") }

// describe sets the names and the usage, which holds the placeholder, a tab and the text.
func describe[T, C any, V cli.ValueCreator[T, C]](f *cli.FlagBase[T, C, V], spec, usage string) *cli.FlagBase[T, C, V] {
	list, holder, _ := strings.Cut(spec, " ")
	names := strings.Split(list, ",")
	var zero T
	if value := fmt.Sprint(f.Value); value != fmt.Sprint(zero) {
		usage += " (default " + value + ")"
	}
	f.Name, f.Aliases, f.Usage = names[0], names[1:], holder+"\t"+usage
	return f
}

func placeholder(f cli.Flag) string {
	holder, _, _ := strings.Cut(f.(cli.DocGenerationFlag).GetUsage(), "\t")
	return holder
}

func flagText(f cli.Flag) string {
	_, text, _ := strings.Cut(f.(cli.DocGenerationFlag).GetUsage(), "\t")
	return text
}

// allFlags returns the flags of a command and the global ones.
func allFlags(cmd *cli.Command) (all []cli.Flag) {
	for _, c := range cmd.Lineage() {
		all = append(all, c.Flags...)
	}
	return all
}

// override sets a variable to the value of a flag, if that was given.
func override[T any](cmd *cli.Command, flag string, v *T) {
	if cmd.IsSet(flag) {
		*v = cmd.Value(flag).(T)
	}
}

// optional returns the value of a flag, or nil if it was not given.
func optional[T any](cmd *cli.Command, flag string) *T {
	if !cmd.IsSet(flag) {
		return nil
	}
	return new(cmd.Value(flag).(T))
}

// mayBeEmpty has the flags for which "" means "none". For the others it would mean "any", "everywhere"
// or "unchecked", and is probably an unset variable.
var mayBeEmpty = []string{
	"namespace", "expect-brokers", "access-key", "secret-key", "tls-ca", "tls-cert", "tls-key", "grpc-retry", "tag", "sharding-key", "body", "conf", "host",
	"lite-topics-of",
}

// emptyFlag returns the name of a flag that must not be empty but is, or "".
func emptyFlag(cmd *cli.Command) string {
	for _, f := range allFlags(cmd) {
		name := f.Names()[0]
		if !f.IsSet() || slices.Contains(mayBeEmpty, name) || name == "key" && (cmd.Name == "send" || cmd.Name == "request") {
			continue
		}
		if list, _ := f.Get().([]string); f.Get() == "" || slices.Contains(list, "") {
			return name
		}
	}
	return ""
}

// needChange fails unless one of the command's own flags was given.
func (c *call) needChange() error {
	if !slices.ContainsFunc(c.cmd.Flags, cli.Flag.IsSet) {
		return c.usagef("no flag says what to change")
	}
	return nil
}

func dashed(name string) string {
	if len(name) == 1 {
		return "-" + name
	}
	return "--" + name
}

func globalFlags() []cli.Flag {
	return []cli.Flag{
		stringFlag("namesrv,n ADDRESSES", "", "name servers, separated by commas ($NAMESRV_ADDR)"),
		stringFlag("context CONTEXT", "", "use these saved settings; see rmq context"),
		choiceFlag("output,o table|json", "table", "output format"),
		stringFlag("namespace NAME", "", "namespace of topics and groups ($RMQ_NAMESPACE)"),
		stringFlag("expect-brokers NAMES", "", "brokers that must be there, separated by commas"),
		stringFlag("access-key USER", "", "user name ($RMQ_ACCESS_KEY)"),
		stringFlag("secret-key SECRET", "", "password ($RMQ_SECRET_KEY)"),
		boolFlag("tls", "use TLS; implied by the next flags ($RMQ_TLS)"),
		stringFlag("tls-ca FILE", "", "trust these CAs (PEM, $RMQ_TLS_CA)"),
		stringFlag("tls-cert FILE", "", "client certificate (PEM, $RMQ_TLS_CERT)"),
		stringFlag("tls-key FILE", "", "its private key (PEM, $RMQ_TLS_KEY)"),
		boolFlag("tls-insecure", "do not verify servers ($RMQ_TLS_INSECURE)"),
		durationFlag("timeout", 5*time.Second, "time limit of each request"),
		boolFlag("verbose,v", "log more to standard error"),
		boolFlag("help,h", "print help"),
	}
}
