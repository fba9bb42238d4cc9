package acl

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"slices"
	"time"

	"github.com/gorocketmq/rocketmq/internal/base/clock"
	"github.com/gorocketmq/rocketmq/internal/base/run"
	"github.com/gorocketmq/rocketmq/internal/base/textfile"
	"github.com/gorocketmq/rocketmq/internal/server/mfile"
)

// watchInterval is how often the file is read.
const watchInterval = 250 * time.Millisecond

// patientPolls is how often content must stay the same if it may be the beginning of a file: for 5 s.
const patientPolls = 20

// PlainFile is the file of ACL 1.0. All methods are safe for concurrent use.
type PlainFile struct {
	e      *Engine
	path   string
	format PlainFormat

	turn   run.Turn    // guards the file and the fields below
	seen   []byte      // the content at the last look
	wait   int         // polls until seen is loaded or reported; 0 afterwards
	loaded []byte      // the content that is in effect
	file   os.FileInfo // that it was read from
}

func openPlainFile(e *Engine, path string) (_ *PlainFile, err error) {
	if e.settings.PlainFormat == nil {
		return nil, fmt.Errorf("%s=true: this program cannot read %s", plainKey, path)
	}
	p := &PlainFile{e: e, path: path, format: e.settings.PlainFormat, turn: run.NewTurn()}
	if p.seen, err = textfile.Read(path); errors.Is(err, os.ErrNotExist) {
		return nil, fmt.Errorf("%s=true needs a file with accounts; create it, or set %s: %w", plainKey, plainPathKey, err)
	} else if err != nil {
		return nil, err
	}
	return p, p.load(p.seen)
}

// Path returns the path of the file.
func (p *PlainFile) Path() string { return p.path }

// Config returns the content that is in effect. It must not be modified.
func (p *PlainFile) Config() *PlainConfig { return &p.e.state.Load().plain.config }

func (p *PlainFile) load(data []byte) error {
	return p.e.update(func(next *state) (err error) {
		if next.plain, err = parsePlain(p.format, data); err != nil {
			return fmt.Errorf("%s: %w", p.path, err)
		}
		p.loaded = data
		p.file, _ = os.Stat(p.path) // without it, changes count as replacements
		return nil
	})
}

// Watch loads the file whenever it has changed, until ctx ends. If it is broken or missing, that is
// logged once, and the accounts stay as they are.
func (p *PlainFile) Watch(ctx context.Context, c clock.Clock, log *slog.Logger) {
	for clock.Sleep(ctx, c, watchInterval) {
		if loaded, err := p.poll(); err != nil {
			log.Error("audit: accounts not reloaded; the previous ones stay in effect", "err", err)
		} else if loaded {
			log.Warn("audit: accounts reloaded", "file", p.path, "accounts", len(p.Config().Accounts))
		}
	}
}

// poll loads new content when it sees it for the second time. The first half of a file that is
// being written may be valid, and lack a DENY or a user, so it waits longer if the end is missing.
func (p *PlainFile) poll() (loaded bool, err error) {
	p.turn.Take()
	defer p.turn.Release()
	data, err := textfile.Read(p.path)
	if !bytes.Equal(data, p.seen) {
		p.seen, p.wait = data, 1
		if suspect, _ := p.unfinished(data); suspect {
			p.wait = patientPolls
		}
		return false, nil
	}
	if p.wait != 1 {
		p.wait = max(p.wait-1, 0)
		return false, nil
	}
	if p.wait = 0; err == nil {
		_, err = p.unfinished(data)
	}
	if err == nil {
		err = p.load(data)
	}
	return err == nil, err
}

// unfinished compares new content with that in effect. It returns an error if the content is almost
// certainly cut off. suspect means that it may be, or that someone has removed its end on purpose.
func (p *PlainFile) unfinished(data []byte) (suspect bool, err error) {
	next, invalid := parsePlain(p.format, data)
	c, old := next.config, p.Config().Accounts
	if invalid != nil || len(old) == 0 {
		return false, nil
	}
	rest, shortened := bytes.CutPrefix(p.loaded, data)
	shortened = shortened && len(bytes.TrimSpace(rest)) > 0
	lostLineEnd := bytes.HasSuffix(p.loaded, []byte("\n")) && !bytes.HasSuffix(data, []byte("\n"))
	switch {
	case c.Accounts == nil:
		return false, fmt.Errorf(`%s: the accounts are missing, as if it were half-written; to remove all, write "accounts: []"`, p.path)
	case shortened && lostLineEnd && rest[0] != '\n':
		return false, fmt.Errorf("%s: it ends within a line, as if it were half-written; if it is complete, add a line break", p.path)
	}
	lostLast := !slices.ContainsFunc(c.Accounts, func(a PlainAccount) bool { return a.Name == old[len(old)-1].Name })
	file, _ := os.Stat(p.path)
	return (shortened || lostLineEnd || lostLast) && os.SameFile(file, p.file), nil // a file that was renamed here is complete
}

// Edit changes the file and loads it. Its comments are lost. If the result is invalid, nothing
// changes.
func (p *PlainFile) Edit(now time.Time, change func(*PlainConfig) error) error {
	p.turn.Take()
	defer p.turn.Release()
	data, err := textfile.Read(p.path) // the operator may just have changed it
	if err != nil {
		return err
	}
	if suspect, err := p.unfinished(data); err != nil {
		return err
	} else if suspect {
		return fmt.Errorf("%s may be half-written; try again in a few seconds", p.path)
	}
	var c PlainConfig
	if err := p.format.Decode(data, &c); err != nil {
		return fmt.Errorf("%s: %w", p.path, err)
	}
	if err := change(&c); err != nil {
		return err
	}
	c.Versions = []plainVersion{{c.Version().Counter + 1, now.UnixMilli()}}
	if data, err = p.format.Encode(c); err != nil {
		return err
	}
	if _, err := parsePlain(p.format, data); err != nil {
		return err
	}
	if err := mfile.ReplacePrivate(p.path, data); err != nil {
		return err
	}
	p.seen, p.wait = data, 0
	return p.load(data)
}
