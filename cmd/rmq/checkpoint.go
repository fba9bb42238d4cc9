package main

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/urfave/cli/v3"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/admin"
	"github.com/gorocketmq/rocketmq/internal/server/mfile"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

func resumeFlag() cli.Flag { return boolFlag("resume", "continue where the same command has stopped") }

// checkpoint says how far an export, import or copy has come. It is saved beside the contexts until
// the command has succeeded. It is never ahead of what was done.
type checkpoint struct {
	Began    time.Time           // what times such as --from 2h refer to
	Messages int64               // that are written or stored, up to the first that is not
	Ahead    map[uint64]int      // how many later ones are stored, by msgfile.Entry.Identity
	Unsure   int                 // at most this many were stored by requests that have failed
	Sending  bool                // the run has not ended in order, so Unsure lacks its last requests
	Offsets  []admin.QueueOffset // where to continue reading a topic
	Brokers  map[string]bool     // that have had that topic (true), or were missing and may have it
	Queues   []rocketmq.Queue    // to which messages are sent
	Bytes    int64               // of the file that is written
	Sum      uint32              // of the finished part of the file
	Gaps     []string            // what is missing from the result; may be ahead of Offsets
	MoreGaps bool                // than Gaps has room for

	mu sync.Mutex // for the gaps, which the reader notes while the writer saves

	path    string // "" if the command cannot be resumed
	lock    io.Closer
	resumed bool
	found   bool // an earlier run has left one
}

// openCheckpoint returns a new checkpoint, or the saved one with --resume. The command, its flags,
// its cluster and the given values identify it. The caller must call finish.
func (c *call) openCheckpoint(identity ...string) (*checkpoint, error) {
	if c.cmd.Bool("resume") && c.cmd.Bool("force") && c.cmd.Name != "export" {
		return nil, c.usagef("use either --resume or --force")
	}
	identity = append(identity, c.cmd.Name, c.target.NameServers, c.target.Namespace)
	for _, f := range c.cmd.Flags {
		if name := f.Names()[0]; f.IsSet() && name != "resume" && name != "force" {
			identity = append(identity, name, fmt.Sprint(f.Get()))
		}
	}
	sum := sha256.Sum256(fmt.Appendf(nil, "%q", identity))
	k := &checkpoint{Began: time.Now(), resumed: c.cmd.Bool("resume")}
	switch err := k.acquire(c.contextsPath(), fmt.Sprintf("%s-%x.json", c.cmd.Name, sum[:12])); {
	case errors.Is(err, mfile.ErrLocked):
		return nil, errors.New("the same command is running already")
	case err != nil && k.resumed:
		return nil, err
	case err != nil:
		c.notef("This command cannot be resumed if it stops: %v. Set RMQ_CONFIG to a file in a writable directory.", err)
		return k, nil
	}
	text, err := os.ReadFile(k.path)
	switch k.found = !errors.Is(err, fs.ErrNotExist); {
	case !k.resumed:
		return k, nil
	case !k.found:
		err = notFoundf("there is nothing to resume: the command has finished or not begun, or it had other arguments or flags")
	case err == nil:
		if err = wire.Unmarshal(text, k); err != nil {
			err = fmt.Errorf("%s is damaged; start again with --force instead of --resume: %w", k.path, err)
		}
	}
	if err != nil {
		k.release()
		return nil, err
	}
	return k, nil
}

// noCheckpoint returns one for a stream, which is not saved.
func (c *call) noCheckpoint() (*checkpoint, error) {
	if c.cmd.Bool("resume") {
		return nil, c.usagef("--resume needs a regular FILE")
	}
	return &checkpoint{Began: time.Now()}, nil
}

func (k *checkpoint) acquire(contexts, name string) (err error) {
	if contexts == "" {
		return errors.New("there is no home directory")
	}
	path := filepath.Join(filepath.Dir(contexts), "rmq-resume", name)
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		return err
	}
	if k.lock, err = mfile.OS().Lock(path + ".lock"); err == nil {
		k.path = path
	}
	return err
}

func (k *checkpoint) release() {
	if k.path != "" {
		_ = k.lock.Close() // the lock ends with the process anyway
		_ = os.Remove(k.path + ".lock")
	}
}

// save does not wait for the disk. After a loss of power, an older checkpoint only repeats work, and
// Sum reveals a file that is behind it.
func (k *checkpoint) save() error {
	if k.path == "" {
		return nil
	}
	k.mu.Lock()
	text, err := json.Marshal(k)
	k.mu.Unlock()
	if err == nil {
		err = os.WriteFile(k.path+".new", text, 0o600)
	}
	if err != nil {
		return err
	}
	return os.Rename(k.path+".new", k.path)
}

// total returns the number of messages that are written or stored.
func (k *checkpoint) total() int64 {
	n := k.Messages
	for _, times := range k.Ahead {
		n += int64(times)
	}
	return n
}

// A checkpoint names this many gaps, each in at most this many characters.
const maxGaps, maxGapText = 20, 500

// noteGap keeps a gap for finish. A resumed command may meet it again.
func (k *checkpoint) noteGap(gap error) {
	text := fmt.Sprintf("%.*s", maxGapText, gap)
	k.mu.Lock()
	defer k.mu.Unlock()
	switch {
	case slices.Contains(k.Gaps, text):
	case len(k.Gaps) < maxGaps:
		k.Gaps = append(k.Gaps, text)
	default:
		k.MoreGaps = true
	}
}

// gapText returns lines to append to an error, or "".
func (k *checkpoint) gapText() string {
	if len(k.Gaps) == 0 {
		return ""
	}
	text := "\nMessages are missing:\n  " + strings.Join(k.Gaps, "\n  ")
	if k.MoreGaps {
		text += "\n  and more"
	}
	return text
}

// finish deletes the checkpoint unless the command has failed with work done, and returns the error
// for the user. Gaps of any run make the result partial.
func (k *checkpoint) finish(err error, workDone bool) error {
	defer k.release()
	gaps := k.gapText()
	if gaps != "" && errors.Is(err, errNoMatch) { // the missing ones may have matched
		err = nil
	}
	if err == nil || !workDone {
		if k.path != "" {
			_ = os.Remove(k.path) // it may never have been saved
		}
		switch {
		case gaps == "":
			return err
		case err == nil:
			return partial(fmt.Errorf("finished with %s; there is nothing to resume%s", count(k.total(), "message"), gaps))
		}
		return fmt.Errorf("%w%s", interrupted(err), gaps)
	}
	return partial(fmt.Errorf("stopped after %s: %w%s%s", count(k.total(), "message"), interrupted(err), gaps, k.resumeHint(err)))
}

// resumeHint returns a line to append to an error, or "".
func (k *checkpoint) resumeHint(err error) string {
	switch {
	case k.path == "":
		return ""
	case errors.Is(err, context.Canceled), rocketmq.IsRetryable(err):
		return "\nTo continue, repeat the command with --resume"
	}
	// A bad line, or a message that the target refuses, would stop the next run too.
	return "\nTo continue, first correct the cause, and then repeat the command with --resume"
}
