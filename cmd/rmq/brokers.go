package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/urfave/cli/v3"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/admin"
	"github.com/gorocketmq/rocketmq/internal/base/textfile"
	"github.com/gorocketmq/rocketmq/internal/client/bridge"
	"github.com/gorocketmq/rocketmq/internal/client/roster"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// savedRoster keeps the brokers of a cluster between commands. Each address of a name server has a file
// beside the contexts, so it does not matter which of them a command is given.
type savedRoster struct {
	roster.Roster
	paths []string
	blank bool // no broker was remembered or expected, so one that has left cannot be missed
}

func splitList(list string) []string {
	return strings.FieldsFunc(list, func(r rune) bool { return r == ',' || r == ';' || r == ' ' })
}

// rosterPaths keeps contexts apart, because a forwarded port may lead to one cluster after another.
func (p *process) rosterPaths(t target) (paths []string) {
	if contexts := p.contextsPath(); contexts != "" {
		for _, addr := range splitList(t.NameServers) {
			name := url.QueryEscape(strings.Replace(strings.ToLower(addr), "localhost:", "127.0.0.1:", 1))
			if t.context != "" {
				name = url.QueryEscape(t.context) + "@" + name
			}
			paths = append(paths, filepath.Join(filepath.Dir(contexts), "rmq-brokers", name+".json"))
		}
	}
	return paths
}

// loadRoster returns the brokers that a target should have.
func (p *process) loadRoster(t target) *savedRoster {
	s := &savedRoster{paths: p.rosterPaths(t)}
	for _, path := range s.paths {
		if err := s.read(path); err != nil {
			p.notef("%s: %v. Brokers that only this file names will not be missed.", path, err)
		}
	}
	s.Expect(t.ExpectBrokers...)
	s.blank = len(s.Brokers()) == 0
	return s
}

// useRoster gives that to a client.
func (p *process) useRoster(c *rocketmq.Client, t target) *savedRoster {
	s := p.loadRoster(t)
	bridge.Of(c).Runtime.UseRoster(&s.Roster)
	return s
}

func (s *savedRoster) read(path string) error {
	text, err := textfile.Read(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	var entries []roster.Entry
	if err == nil {
		err = wire.Unmarshal(text, &entries)
	}
	if err == nil && slices.ContainsFunc(entries, func(e roster.Entry) bool { return e.Name == "" }) {
		err = errors.New("an entry has no name")
	}
	if err == nil {
		s.Merge(entries...)
	}
	return err
}

// save keeps what other commands have saved meanwhile. It does not wait for the disk.
func (s *savedRoster) save() (failure error) {
	for _, path := range s.paths {
		_ = s.read(path) // loadRoster has reported damage
	}
	entries := s.Entries()
	if len(entries) == 0 {
		return nil
	}
	text, err := json.Marshal(entries)
	if err != nil {
		return err
	}
	for _, path := range s.paths {
		failure = errors.Join(failure, replaceFile(path, append(text, '\n')))
	}
	return failure
}

// replaceFile is safe if several processes call it at once.
func replaceFile(path string, content []byte) error {
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		return err
	}
	f, err := os.CreateTemp(filepath.Dir(path), "*.new")
	if err != nil {
		return err
	}
	_, err = f.Write(content)
	if err = errors.Join(err, f.Close()); err == nil {
		err = os.Rename(f.Name(), path)
	}
	if err != nil {
		_ = os.Remove(f.Name()) // the other error matters
	}
	return err
}

// noteFirstLook qualifies the result of a command in a cluster about which rmq knew nothing. That is always
// so where it cannot save files. Producers and consumers claim nothing about the whole cluster.
func (c *call) noteFirstLook() {
	names := rows(c.roster.Brokers(), func(e roster.Entry) string { return e.Name })
	if c.roster.blank && len(names) > 0 && !slices.Contains([]string{"send", "request", "consume", "bench", "proxy"}, c.cmd.Name) {
		c.notef("rmq has not seen this cluster before, and only knows of %s. If it should have more brokers, results lack their part; name all with --expect-brokers.", words(names))
	}
}

func forgetCommand() command {
	return command{
		use: "forget BROKER...", summary: "Stop missing a broker or a replica that is retired",
		details: `Name servers drop a broker that has stopped, so rmq remembers those that it has
seen, and reports results as partial while one is missing. Forget a broker only
if its messages are no longer needed. If the broker is still registered, only
its missing replicas are forgotten. A server that returns is remembered again.

Producers keep sharding keys at a missing broker, so their sends fail. Forgetting
it moves these keys, ahead of the messages that the broker still has.

The name servers keep a note, so that other machines, consoles and programs
forget the broker, too. Through Apache's proxy, that note can be neither written
nor read.`,
		examples: []string{"rmq cluster forget broker-b"}, flags: []cli.Flag{yesFlag()}, run: forgetBrokers,
	}
}

func forgetBrokers(ctx context.Context, c *call) error {
	names := c.argsFrom(0)
	servers, _ := c.admin.Cluster(ctx) // Apache's proxy does not tell, and ForgetBroker reports other problems
	var retired []string               // those without any server
	for _, name := range names {
		own := slices.DeleteFunc(slices.Clone(servers), func(s admin.Server) bool { return s.Broker != name })
		if len(own) > 0 && !slices.ContainsFunc(own, isMissing) {
			return fmt.Errorf("nothing of %s is missing from the name servers; stop it first", name)
		}
		if len(own) == 0 || isMissing(own[0]) {
			retired = append(retired, name)
		}
		if !slices.ContainsFunc(append(c.roster.Entries(), c.roster.Brokers()...), func(e roster.Entry) bool { return e.Name == name }) {
			return notFoundf("rmq does not know %s on this machine; if others miss it, add --expect-brokers %[1]s", name)
		}
	}
	if err := c.ask(ctx, "stop reporting what is missing of %s, and let its sharding keys move, for all users of the cluster", words(names)); err != nil {
		return err
	}
	err := errors.Join(rows(names, func(name string) error { return c.admin.ForgetBroker(ctx, name) })...)
	err = errors.Join(err, c.stopExpecting(retired), c.roster.save())
	return c.doneUnless(partial(err), object{"brokers": words(names)}, "Forgot what is missing of %s.", words(names))
}

// stopExpecting removes brokers from the list of the context in use.
func (c *call) stopExpecting(retired []string) error {
	isRetired := func(name string) bool { return slices.Contains(retired, name) }
	if slices.ContainsFunc(splitList(c.cmd.String("expect-brokers")), isRetired) {
		c.notef("Remove it from --expect-brokers, too.")
	}
	f, err := c.loadContexts()
	if err != nil {
		return err
	}
	t := f.Contexts[c.target.context]
	if slices.ContainsFunc(t.ExpectBrokers, isRetired) {
		t.ExpectBrokers = slices.DeleteFunc(t.ExpectBrokers, isRetired)
		f.Contexts[c.target.context] = t
		return f.save()
	}
	return nil
}

func isMissing(s admin.Server) bool { return errors.Is(s.Err, admin.ErrBrokerMissing) }
