package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"iter"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"

	"github.com/urfave/cli/v3"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/sdk/msgfile"
	"github.com/gorocketmq/rocketmq/producer"
)

const importHelp = `The topic must exist. Messages get new ids and times, and are delivered at once.
Those with the same sharding key keep their order, and so do those without one
that were in the same queue.`

func restartFlag() cli.Flag {
	return boolFlag("force", "start again although the same command has stopped halfway")
}

func importCommand() command {
	return command{
		use: "import TOPIC [FILE]", summary: "Send the messages of an export to a topic",
		details: importHelp + `

Without FILE, or with -, it reads standard input. It also takes what rmq msg list
prints with -o json. It stops at the first bad line, after sending those before.`,
		examples: []string{"rmq topic import orders orders.jsonl", "rmq topic import orders orders.jsonl --resume"},
		flags:    []cli.Flag{resumeFlag(), restartFlag()},
		run:      importTopic,
	}
}

func importTopic(ctx context.Context, c *call) error {
	name := cmp.Or(c.arg(1), "-")
	in, k, err := openImport(ctx, c, name)
	if err != nil {
		return err
	}
	defer in.Close()
	if name == "-" {
		name = "standard input"
	}
	var last int64 // the line up to which all are stored
	t := transfer{call: c, checkpoint: k, client: c.client, topic: c.arg(0), verb: "Imported", typed: c.interactive && name == "standard input"}
	t.advance = func(e *msgfile.Entry) { k.Sum, last = e.Sum, e.At }
	t.describe = func(e *msgfile.Entry) string { return fmt.Sprintf("%s: line %d", name, e.At) }
	if err = t.run(ctx, entriesAfter(in, name, t.topic, k.Messages, k.Sum)); err != nil && k.path == "" && last > 0 {
		return fmt.Errorf("%w\nAll lines up to %d are imported", err, last)
	} else if err != nil {
		return err
	}
	return c.done(object{"topic": t.topic, "messages": k.Messages}, "Imported %s into %s.", count(k.Messages, "message"), t.topic)
}

func openImport(ctx context.Context, c *call, name string) (io.ReadCloser, *checkpoint, error) {
	if name == "-" {
		k, err := c.noCheckpoint()
		if err != nil {
			return nil, nil, err
		}
		if c.interactive {
			c.notef("Type one JSON object per line. End with Ctrl-D.")
		}
		return c.input(ctx), k, nil
	}
	if strings.HasSuffix(name, partialSuffix) {
		return nil, nil, fmt.Errorf("%s is an unfinished export; finish it with rmq topic export --resume, or rename it to import what it has", name)
	}
	path, err := filepath.Abs(name)
	if err != nil {
		return nil, nil, err
	}
	f, err := os.Open(name)
	if err != nil {
		return nil, nil, err
	}
	var k *checkpoint
	info, err := f.Stat()
	if err == nil && info.Mode().IsRegular() {
		k, err = c.openCheckpoint(c.arg(0), path)
	} else if err == nil {
		k, err = c.noCheckpoint()
	}
	if err != nil {
		return nil, nil, errors.Join(err, f.Close())
	}
	return f, k, nil
}

// entriesAfter yields the messages of a file after the first n, which must have a checksum.
func entriesAfter(r io.Reader, name, topic string, n int64, sum uint32) iter.Seq2[*msgfile.Entry, error] {
	return func(yield func(*msgfile.Entry, error) bool) {
		var read int64
		changed := false
		for e, err := range msgfile.Read(r, topic) {
			if err != nil {
				yield(nil, fmt.Errorf("%s: %w", name, err))
				return
			}
			read++
			if changed = read == n && e.Sum != sum; changed {
				break
			}
			if read > n && !yield(e, nil) {
				return
			}
		}
		if changed || read < n {
			yield(nil, fmt.Errorf("the lines of %s that were imported have changed since; restore them, or import all again with --force", name))
		} else if read == 0 { // as after an export that has failed, in a pipe
			yield(nil, notFoundf("%s has no messages", name))
		}
	}
}

// repeatedSends counts the messages that were stored at a later attempt.
type repeatedSends struct{ atomic.Int64 }

// OnSend implements [rocketmq.HookSend].
func (r *repeatedSends) OnSend(_ context.Context, s rocketmq.SendInfo) {
	if s.Attempts > 1 && s.Err == nil {
		r.Add(1)
	}
}

// transfer is the sending half of an import or a copy.
type transfer struct {
	*checkpoint
	call        *call
	client      *rocketmq.Client
	topic, verb string
	typed       bool                        // the user types the input, so progress would disturb
	advance     func(*msgfile.Entry)        // moves the checkpoint past an entry that is stored
	describe    func(*msgfile.Entry) string // for errors
	stopped     func()                      // if not nil, may move the checkpoint once more after a failure
}

// run sends the entries, and finishes the checkpoint.
func (t *transfer) run(ctx context.Context, entries iter.Seq2[*msgfile.Entry, error]) error {
	if t.found && !t.resumed && !t.call.cmd.Bool("force") {
		t.release()
		return errors.New("the same command has stopped halfway; continue with --resume, or send all again with --force")
	}
	err := t.send(ctx, entries)
	if n := t.call.repeated.Load(); n > 0 {
		t.call.notef("Sent %s again after a failure. The topic may have duplicates.", count(n, "message"))
	}
	failed, unsure := errors.AsType[*msgfile.SendError](err)
	if unsure = unsure && (t.Messages > 0 || exitCode(err) != exitDenied); unsure {
		err = fmt.Errorf("%s: %w\nUp to %d further messages may be stored", t.describe(failed.Entry), err, msgfile.RoundMessages)
	}
	return t.finish(err, t.Messages > 0 || t.resumed || unsure)
}

func (t *transfer) send(ctx context.Context, entries iter.Seq2[*msgfile.Entry, error]) (err error) {
	// An attempt that is given up early may be stored nevertheless, and so twice.
	limit := t.call.cmd.Duration("timeout")
	p, err := producer.New(t.client, producer.WithTimeout(2*limit), producer.WithAttemptTimeout(limit))
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, p.Close(context.WithoutCancel(ctx))) }()
	if len(t.Queues) == 0 {
		if t.Queues, err = p.Queues(ctx, t.topic); err != nil {
			return err
		}
	}
	if err := t.save(); err != nil {
		return err
	}
	shown := new(progressLine)
	if !t.typed {
		shown = t.call.startProgress(t.verb, "message", 0)
	}
	defer shown.stop()
	s := msgfile.Sender{Producer: p, Queues: t.Queues, Stored: func(round []*msgfile.Entry) error {
		for _, e := range round {
			t.advance(e)
		}
		t.Messages += int64(len(round))
		shown.done.Add(int64(len(round)))
		return t.save()
	}}
	if err = s.Send(ctx, entries); err != nil && t.stopped != nil {
		t.stopped()
		err = errors.Join(err, t.save())
	}
	return err
}
