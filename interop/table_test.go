package interop

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
)

// The table has a row for each promise about sending or consuming, and a column for each path: a way to
// send or a kind of consumer. Every promise is checked on every path unless it names an exemption.

// A path is a column of the table.
type path struct {
	name    string
	entries []string // the declarations with which a program takes it

	// One of these is set.
	newSender func(x *trial, o senderOptions) *pathSender
	newMember func(m *pathMember, o memberOptions) error
}

// A pathPromise is a row of the table.
type pathPromise struct {
	text   string
	check  func(*trial)
	except []exemption
	needs  capability
	slow   bool // only make deployments checks it at Apache's servers

	settings brokerSettings
	// unconditional is for promises about consumers to which no condition makes a difference.
	unconditional bool
}

// An exemption says why a promise does not apply to some paths, in the words of a doc comment.
type exemption struct {
	paths   []*path
	comment string // the declaration, such as "consumer.Broadcast"
	says    string
	at      capability // limits it to such deployments
	partial bool       // the rest of the promise is checked
	under   condition  // the part that is not
}

func exempt(comment, says string, paths ...*path) exemption {
	return exemption{paths: paths, comment: comment, says: says}
}

func (e exemption) onlyAt(c capability) exemption {
	e.at = c
	return e
}

func (e exemption) inPart() exemption {
	e.partial = true
	return e
}

func (e exemption) onlyUnder(c condition) exemption {
	e.partial, e.under = true, c
	return e
}

// excuses reports whether a cell is not checked at a deployment.
func (e exemption) excuses(c cell, d *deployment) bool {
	return e.at.of(d, c.path) && (!e.partial || e.under&c.condition != 0)
}

// grpcLacks returns an exemption for paths that use gRPC.
func grpcLacks(says string, paths ...*path) exemption {
	return exempt("grpcmq", says, paths...).onlyAt(overGRPC)
}

// A capability is something that not all deployments have. They all have the zero value.
type capability struct {
	text string
	test func(*deployment, *path) bool
}

func (c capability) of(d *deployment, on *path) bool { return c.test == nil || c.test(d, on) }

var (
	testCluster = capability{"`testbroker`", func(d *deployment, _ *path) bool { return d.cluster != nil }}
	attributes  = capability{"5.x", func(d *deployment, _ *path) bool { return d.typed }}
	before5     = capability{"at 4.9", func(d *deployment, _ *path) bool { return d.before5 }}
	since5      = capability{"5.x", func(d *deployment, _ *path) bool { return !d.before5 }}
	liteTopics  = capability{"5.5", func(d *deployment, _ *path) bool { return !d.lacksLite }}
	proxy       = capability{"behind the proxy", func(d *deployment, _ *path) bool { return d.proxied }}
	noProxy     = capability{"not behind the proxy", func(d *deployment, _ *path) bool { return !d.proxied }}
	overGRPC    = capability{"over gRPC", (*deployment).usesGRPC}
	atGRPCPort  = capability{"at a gRPC port", func(d *deployment, _ *path) bool { return d.port == grpcPort }}
	withGRPC    = capability{"with gRPC", func(d *deployment, _ *path) bool { return d.port != remotingPort }}

	poppingUnordered = capability{"unordered POP or gRPC", func(d *deployment, on *path) bool {
		return on == asPop || on == asSimple || on == asPush && d.port == grpcPort
	}}
)

// A condition is a set of circumstances under which consumers must keep their promises.
type condition uint8

const (
	fullCache      condition = 1 << iota // a queue is not pulled while it has a message, and the client has little memory
	failingMessage                       // every fifth message fails once
	largeMessages                        // some messages have 3 MiB
	evicted                              // messages have left the broker's memory

	allConditions = fullCache | failingMessage | largeMessages | evicted
)

var (
	eachCondition  = []condition{fullCache, failingMessage, largeMessages, evicted}
	noneAndAll     = []condition{0, allConditions}
	everyCondition = slices.Concat(noneAndAll, eachCondition)
)

func (c condition) String() string {
	return map[condition]string{0: "plain", fullCache: "full", failingMessage: "failing", largeMessages: "large", evicted: "evicted", allConditions: "all"}[c]
}

// brokerSettings are changes of the brokers' configuration, as KEY=VALUE with spaces between them.
type brokerSettings string

// coldStore makes Apache's brokers treat all messages as evicted. Where a pulling group starts at 5.x depends
// on the page cache, which no setting affects.
const coldStore brokerSettings = "accessMessageInMemoryMaxRatio=0 initPopOffsetByCheckMsgInMem=false"

const smallMessages brokerSettings = "maxMessageSize=65536"

// A cell is one promise on one path, under one condition.
type cell struct {
	*pathPromise
	path      *path
	condition condition
}

func (c cell) name() string {
	name := testName(c.text) + "/" + testName(c.path.name)
	if c.path.newMember != nil {
		name += "/" + c.condition.String()
	}
	return name
}

// try checks the cell at a deployment whose brokers have its settings.
func (c cell) try(t tester, d *deployment) {
	x := newTrial(t, d)
	x.path, x.condition = c.path, c.condition
	c.check(x)
}

// exemptions returns the reasons for which the promise does not apply to a path.
func (p *pathPromise) exemptions(on *path) []exemption {
	return slices.DeleteFunc(slices.Clone(p.except), func(e exemption) bool { return !slices.Contains(e.paths, on) })
}

// halves are the two parts of the table.
var halves = []struct {
	promises []*pathPromise
	paths    []*path
}{{sendPromises, sendPaths}, {consumePromises, consumePaths}}

// cells returns those that apply to a deployment, which need not be running.
func cells(t tester, d *deployment, conditions []condition) (all []cell) {
	for _, half := range halves {
		for _, on := range half.paths {
			if on.newMember != nil && documented(t, on.name, d.column) == refused {
				continue // the row of the path checks the refusal
			}
			for _, p := range half.promises {
				if !p.needs.of(d, on) {
					continue
				}
				for _, c := range conditions {
					excused := slices.ContainsFunc(p.exemptions(on), func(e exemption) bool { return e.excuses(cell{p, on, c}, d) })
					if !excused && (c == 0 || on.newMember != nil && !p.unconditional) {
						all = append(all, cell{p, on, c})
					}
				}
			}
		}
	}
	return all
}

// markdown returns a half of the table as MATRIX.md has it, followed by the reasons for its exemptions.
func markdown(promises []*pathPromise, paths []*path) string {
	var table, notes strings.Builder
	var reasons []string
	table.WriteString("| Promise | Exceptions |\n|---|---|\n")
	for _, p := range promises {
		fmt.Fprintf(&table, "| %s", p.text)
		if p.needs.text != "" {
			fmt.Fprintf(&table, " (%s)", p.needs.text)
		}
		var verdicts []string
		names := map[string][]string{} // of the paths that have a verdict
		for _, on := range paths {
			for _, e := range p.exemptions(on) {
				reason := fmt.Sprintf("`%s`: %q", e.comment, e.says)
				if !slices.Contains(reasons, reason) {
					reasons = append(reasons, reason)
					fmt.Fprintf(&notes, "%d. %s\n", len(reasons), reason)
				}
				verdict := map[bool]string{false: refused, true: limited}[e.partial]
				verdict = fmt.Sprintf("%s (%d)", strings.TrimSpace(verdict+" "+e.at.text), 1+slices.Index(reasons, reason))
				if names[verdict] == nil {
					verdicts = append(verdicts, verdict)
				}
				names[verdict] = append(names[verdict], on.name)
			}
		}
		for i, verdict := range verdicts {
			verdicts[i] = pathsInWords(names[verdict], paths) + ": " + verdict
		}
		fmt.Fprintf(&table, " | %s |\n", cmp.Or(strings.Join(verdicts, "; "), "none"))
	}
	return table.String() + "\n" + notes.String()
}

// pathsInWords lists some of the paths by their names, or by the one that is left out.
func pathsInWords(names []string, paths []*path) string {
	others := slices.DeleteFunc(slices.Clone(paths), func(on *path) bool { return slices.Contains(names, on.name) })
	switch len(others) {
	case 0:
		return "all"
	case 1:
		return "all but " + others[0].name
	}
	return strings.ReplaceAll(strings.Join(names, ", "), ", batched", " in batches")
}
