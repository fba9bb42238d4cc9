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
	"slices"
	"strings"

	"github.com/urfave/cli/v3"

	"github.com/gorocketmq/rocketmq/internal/sdk/msgfile"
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

It stops at the first bad line, after sending all lines before it. Correct or
delete that line, and continue with --resume. Leave the earlier lines unchanged.
After a failed send, some later lines may be stored already; if you change one
of those, it is sent again.

Without FILE, or with -, it reads standard input, and cannot be resumed. It
collects up to 4,096 lines before it sends them, so it does not suit a live
stream. If the input has no messages, the exit code is 4.

It also takes what rmq msg list, rmq tail and rmq dlq list print with -o json.
To send each line of a file as a body, use rmq send.`,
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
	err = t.run(ctx, func(shown *progressLine) iter.Seq2[*msgfile.Entry, error] {
		return notingIgnored(c, name, entriesAfter(withEstimate(in, t.topic, shown), name, k.Messages, k.Sum))
	})
	switch later := k.total() - k.Messages; {
	case err != nil && k.path == "" && later > 0:
		return fmt.Errorf("%w\nAll lines before line %d are imported, and %d of the others", err, last+1, later)
	case err != nil && k.path == "" && last > 0:
		return fmt.Errorf("%w\nAll lines up to %d are imported", err, last)
	case err != nil:
		return err
	case later > 0:
		c.notef("An earlier run had stored %s that the file no longer has. Lines that were changed since are there in both forms.", count(later, "line"))
	}
	return c.done(object{"topic": t.topic, "messages": k.total()}, "Imported %s into %s.", count(k.total(), "message"), t.topic)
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

// countingReader counts the bytes that are read.
type countingReader struct {
	io.Reader
	n int64
}

func (r *countingReader) Read(b []byte) (int, error) {
	n, err := r.Reader.Read(b)
	r.n += int64(n)
	return n, err
}

// withEstimate yields the messages of a file, and tells from their sizes so far how many it has. To count
// them would take a second pass.
func withEstimate(in io.Reader, topic string, shown *progressLine) iter.Seq2[*msgfile.Entry, error] {
	var size int64
	if f, ok := in.(*os.File); ok {
		if info, err := f.Stat(); err == nil && info.Mode().IsRegular() {
			size = info.Size()
		}
	}
	return func(yield func(*msgfile.Entry, error) bool) {
		var messages, consumed int64
		r := &countingReader{Reader: in}
		shown.roughly.Store(true)
		for e, err := range msgfile.Read(r, topic) {
			if err != nil {
				yield(nil, err)
				return
			}
			if consumed != r.n { // the lines in what was read before are all counted now
				shown.total.Store(int64(float64(messages) / float64(max(consumed, 1)) * float64(size)))
				consumed = r.n
			}
			if messages++; !yield(e, nil) {
				return
			}
		}
		shown.total.Store(messages)
		shown.roughly.Store(false)
	}
}

// maxIgnored is the number of ignored keys that an import names.
const maxIgnored = 10

// notingIgnored names each key that is ignored, where it first occurs.
func notingIgnored(c *call, name string, entries iter.Seq2[*msgfile.Entry, error]) iter.Seq2[*msgfile.Entry, error] {
	return func(yield func(*msgfile.Entry, error) bool) {
		var named []string
		hint := ` Only "body" becomes the body; ` + msgfile.BodyHint + "."
		for e, err := range entries {
			if before := len(named); err == nil && before <= maxIgnored {
				for _, key := range e.Ignored {
					if key = fmt.Sprintf("%.40q", key); len(named) <= maxIgnored && !slices.Contains(named, key) {
						named = append(named, key)
					}
				}
				if len(named) > maxIgnored {
					named[maxIgnored] = "further keys"
				}
				if len(named) > before {
					c.notef("%s: line %d: ignoring %s, here and in later lines.%s", name, e.At, strings.Join(named[before:], ", "), hint)
					hint = ""
				}
			}
			if !yield(e, err) {
				return
			}
		}
	}
}

// entriesAfter yields the messages of a file after the first n, which must have a checksum.
func entriesAfter(all iter.Seq2[*msgfile.Entry, error], name string, n int64, sum uint32) iter.Seq2[*msgfile.Entry, error] {
	return func(yield func(*msgfile.Entry, error) bool) {
		var read int64
		changed := false
		for e, err := range all {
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
