package acl

import (
	"bytes"
	"context"
	"fmt"
	"log/slog"
	"os"
	"time"

	"go.yaml.in/yaml/v3"

	"github.com/gorocketmq/rocketmq/internal/clock"
	"github.com/gorocketmq/rocketmq/internal/mfile"
	"github.com/gorocketmq/rocketmq/internal/run"
)

// watchInterval is how often the file is read.
const watchInterval = 250 * time.Millisecond

// PlainFile is the file of ACL 1.0. All methods are safe for concurrent use.
type PlainFile struct {
	e    *Engine
	path string

	turn    run.Turn // guards the file and the fields below
	seen    []byte   // the content at the last look
	pending bool     // seen has been neither loaded nor reported
}

func openPlainFile(e *Engine, path string) (_ *PlainFile, err error) {
	p := &PlainFile{e: e, path: path, turn: run.NewTurn()}
	if p.seen, err = os.ReadFile(path); err != nil {
		return nil, fmt.Errorf("%s=true needs a file with accounts; create it, or set %s: %w", plainKey, plainPathKey, err)
	}
	return p, p.load(p.seen)
}

// Path returns the path of the file.
func (p *PlainFile) Path() string { return p.path }

// Config returns the content that is in effect. It must not be modified.
func (p *PlainFile) Config() *PlainConfig { return &p.e.state.Load().plain.config }

func (p *PlainFile) load(data []byte) error {
	return p.e.update(func(next *state) (err error) {
		if next.plain, err = parsePlain(data); err != nil {
			return fmt.Errorf("%s: %w", p.path, err)
		}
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
// being written may be valid, and lack a DENY.
func (p *PlainFile) poll() (loaded bool, err error) {
	p.turn.Take()
	defer p.turn.Release()
	data, err := os.ReadFile(p.path)
	changed := !bytes.Equal(data, p.seen)
	due := p.pending && !changed
	if p.seen, p.pending = data, changed; !due {
		return false, nil
	}
	if err == nil {
		err = p.load(data)
	}
	return err == nil, err
}

// Edit changes the file and loads it. Its comments are lost. If the result is invalid, nothing
// changes.
func (p *PlainFile) Edit(now time.Time, change func(*PlainConfig) error) error {
	p.turn.Take()
	defer p.turn.Release()
	data, err := os.ReadFile(p.path) // the operator may just have changed it
	if err != nil {
		return err
	}
	c, err := decodePlain(data)
	if err != nil {
		return fmt.Errorf("%s: %w", p.path, err)
	}
	if err := change(&c); err != nil {
		return err
	}
	c.Versions = []plainVersion{{c.Version().Counter + 1, now.UnixMilli()}}
	if data, err = yaml.Marshal(c); err != nil {
		return err
	}
	if _, err := parsePlain(data); err != nil {
		return err
	}
	if err := mfile.ReplacePrivate(p.path, data); err != nil {
		return err
	}
	p.seen, p.pending = data, false
	return p.load(data)
}
