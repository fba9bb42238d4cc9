package consumer

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"sync"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// FileOffsets returns a store that keeps offsets in files, one for each group:
// dir/GROUP/offsets.json. Every member of a group needs its own directory, which must
// outlive the process: in a container, use a volume that replicas do not share. Run
// fails if an existing file cannot be accessed.
//
// The format is that of Java's LocalFileOffsetStore. To replace a Java client, pass its
// directory ~/.rocketmq_offsets/CLIENTID. In the name of the group, bytes other than
// letters, digits, - and _ are written as %XX. To replace the official Go client, use
// [GoClientOffsets].
//
// Files are replaced atomically, and the previous version is kept as offsets.json.bak.
// If offsets.json is missing or damaged at the start, the store uses the backup, so
// that some messages are handled again but none is skipped. If there is no usable
// backup, the queues start at [StartFrom]. Both cases are logged as errors, see
// [ErrOffsetsDamaged], and a damaged file is kept as offsets.json.damaged.
func FileOffsets(dir string) OffsetStore {
	return newFileOffsets(dir, func(group string) *offsetFile {
		return &offsetFile{
			path: filepath.Join(dir, fileName(group), "offsets.json"), format: javaFormat{},
			unreadable: func() string { return newestGoClientFile(filepath.Join(dir, group), "") },
		}
	})
}

func newFileOffsets(dir string, fileOf func(group string) *offsetFile) *fileOffsets {
	return &fileOffsets{dir: dir, fileOf: fileOf, groups: make(map[string]*offsetFile)}
}

type fileOffsets struct {
	dir    string
	fileOf func(group string) *offsetFile
	claims claims

	mu     sync.Mutex // guards groups
	groups map[string]*offsetFile
}

// offsetFile is the file of one group.
type offsetFile struct {
	path        string
	format      offsetFormat
	topicPrefix string // the namespace, if the topics in the file always have it

	// While there is no file, these find others. They are nil, or return "", if there is none.
	predecessor func() string // one to continue with
	unreadable  func() string // one of the official Go client, which is reported

	turn   chan struct{} // has one slot; holding it protects the files and the fields below
	loaded bool
	whole  bool  // the file at path is valid
	damage error // not returned yet
	table  map[rocketmq.Queue]int64
}

// offsetFormat is the encoding of a file. The errors of decode match errDamaged.
type offsetFormat interface {
	encode(table map[rocketmq.Queue]int64) []byte
	decode(data []byte) (map[rocketmq.Queue]int64, error)
}

// key returns a queue as the file has it.
func (f *offsetFile) key(q rocketmq.Queue) rocketmq.Queue {
	if !strings.HasPrefix(q.Topic, f.topicPrefix) {
		q.Topic = f.topicPrefix + q.Topic
	}
	return q
}

// errDamaged means that a file does not contain offsets.
var errDamaged = errors.New("not a file of offsets")

// lockFile returns the file of a group for exclusive use. The caller must call unlock.
func (s *fileOffsets) lockFile(ctx context.Context, group string) (*offsetFile, error) {
	s.mu.Lock()
	f := s.groups[group]
	s.mu.Unlock()
	if f == nil {
		made := s.fileOf(group) // it may ask the operating system
		made.turn = make(chan struct{}, 1)
		s.mu.Lock()
		f = cmp.Or(s.groups[group], made)
		s.groups[group] = f
		s.mu.Unlock()
	}
	select {
	case f.turn <- struct{}{}:
		return f, nil
	default: // the file is in use: wait
	}
	select {
	case f.turn <- struct{}{}:
		return f, nil
	case <-ctx.Done():
		return nil, fmt.Errorf("%s: another call does not return: %w", f.path, context.Cause(ctx))
	}
}

func (f *offsetFile) unlock() { <-f.turn }

// acquire reads the file, so that Run fails at once if it cannot be read. release
// forgets the contents, so that the next consumer sees changes by others.
func (s *fileOffsets) acquire(ctx context.Context, group string) (func(), error) {
	if s.dir == "" {
		return nil, fmt.Errorf("%w: FileOffsets needs a directory", rocketmq.ErrInvalidOption)
	}
	release, err := s.claims.claim(group)
	if err != nil {
		return nil, err
	}
	f, err := s.lockFile(ctx, group)
	if err == nil {
		err = f.read()
		f.unlock()
	}
	if err != nil {
		release()
		return nil, fmt.Errorf("stored offsets: %w", err)
	}
	return func() {
		f.turn <- struct{}{}
		f.loaded = false
		f.unlock()
		release()
	}, nil
}

// Load implements [OffsetStore].
func (s *fileOffsets) Load(ctx context.Context, group string, queues []rocketmq.Queue) (map[rocketmq.Queue]int64, error) {
	f, err := s.lockFile(ctx, group)
	if err != nil {
		return nil, err
	}
	defer f.unlock()
	if err := f.read(); err != nil {
		return nil, err
	}
	damage := f.damage
	f.damage = nil
	offsets := make(map[rocketmq.Queue]int64, len(queues))
	for _, q := range queues {
		if off, ok := f.table[f.key(q)]; ok {
			offsets[q] = off
		}
	}
	return offsets, damage
}

// Save implements [OffsetStore].
func (s *fileOffsets) Save(ctx context.Context, group string, offsets map[rocketmq.Queue]int64) error {
	f, err := s.lockFile(ctx, group)
	if err != nil {
		return err
	}
	defer f.unlock()
	if err := f.read(); err != nil {
		return err
	}
	for q, off := range offsets {
		f.table[f.key(q)] = off
	}
	return f.write()
}

// read reads the file once. It returns an error only if a file exists and cannot be
// accessed.
func (f *offsetFile) read() error {
	if f.loaded {
		return nil
	}
	table, err := f.readFile(f.path)
	if err == nil {
		f.loaded, f.whole, f.table, f.damage = true, true, table, nil
		return nil
	}
	missing := errors.Is(err, fs.ErrNotExist)
	if !missing && !errors.Is(err, errDamaged) {
		return err
	}
	table, bakErr := f.readFile(f.path + ".bak")
	var damage error
	switch noBackup := errors.Is(bakErr, fs.ErrNotExist); {
	case bakErr == nil:
		damage = fmt.Errorf("%w: %w; going on with %s.bak, which is older", ErrOffsetsDamaged, err, f.path)
	case missing && noBackup:
		if table, err = f.inherit(); errors.Is(err, ErrOffsetsDamaged) {
			damage = err
		} else if err != nil {
			return err
		}
	case noBackup:
		damage = fmt.Errorf("%w: %w; there is no backup yet", ErrOffsetsDamaged, err)
	case errors.Is(bakErr, errDamaged):
		damage = fmt.Errorf("%w: %w; the backup is not usable either: %w", ErrOffsetsDamaged, err, bakErr)
	default:
		return bakErr
	}
	if table == nil {
		table = make(map[rocketmq.Queue]int64)
	}
	f.loaded, f.whole, f.table, f.damage = true, false, table, damage
	return nil
}

// inherit returns the offsets with which a new file begins.
func (f *offsetFile) inherit() (map[rocketmq.Queue]int64, error) {
	if f.unreadable != nil {
		if path := f.unreadable(); path != "" {
			return nil, fmt.Errorf("%w: %s is a file of the official Go client, which only GoClientOffsets continues", ErrOffsetsDamaged, path)
		}
	}
	if f.predecessor == nil {
		return nil, nil
	}
	path := f.predecessor()
	if path == "" {
		return nil, nil
	}
	table, err := f.readFile(path)
	if errors.Is(err, errDamaged) {
		err = fmt.Errorf("%w: %w", ErrOffsetsDamaged, err)
	}
	return table, err
}

// write replaces the file. At any time, offsets.json or its backup is valid.
func (f *offsetFile) write() error {
	if err := os.MkdirAll(filepath.Dir(f.path), 0o755); err != nil {
		return err
	}
	tmp := f.path + ".tmp"
	if err := writeSynced(tmp, append(f.format.encode(f.table), '\n')); err != nil {
		return err
	}
	// A damaged file must not replace a good backup.
	aside := f.path + ".bak"
	if !f.whole {
		aside = f.path + ".damaged"
	}
	if err := os.Rename(f.path, aside); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	f.whole = false
	if err := os.Rename(tmp, f.path); err != nil {
		return err
	}
	f.whole = true
	syncDir(filepath.Dir(f.path))
	return nil
}

func writeSynced(path string, data []byte) error {
	h, err := os.OpenFile(path, os.O_CREATE|os.O_TRUNC|os.O_WRONLY, 0o644)
	if err != nil {
		return err
	}
	_, err = h.Write(data)
	if err == nil {
		err = h.Sync()
	}
	return errors.Join(err, h.Close())
}

// syncDir makes renames durable. Some systems do not support this. A power failure may
// then restore the old names, which are valid, too.
func syncDir(dir string) {
	h, err := os.Open(dir)
	if err != nil {
		return
	}
	_ = h.Sync()
	_ = h.Close()
}

// readFile reads a file. An error other than errDamaged comes from the operating
// system.
func (f *offsetFile) readFile(path string) (map[rocketmq.Queue]int64, error) {
	data, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	table, err := f.format.decode(data)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	return table, nil
}

// javaFormat is that of Java's LocalFileOffsetStore.
type javaFormat struct{}

func (javaFormat) encode(table map[rocketmq.Queue]int64) []byte {
	t := wire.OffsetTable{Offsets: make(map[wire.MessageQueue]int64, len(table))}
	for q, off := range table {
		t.Offsets[wire.MessageQueue{Topic: q.Topic, Broker: q.Broker, QueueID: int32(q.ID)}] = off
	}
	return t.AppendJSON(nil)
}

func (javaFormat) decode(data []byte) (map[rocketmq.Queue]int64, error) {
	t, err := wire.DecodeOffsetTable(data)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", errDamaged, err)
	}
	if !bytes.Contains(data, []byte(`"offsetTable"`)) {
		return nil, fmt.Errorf("%w: offsetTable is missing", errDamaged)
	}
	table := make(map[rocketmq.Queue]int64, len(t.Offsets))
	for q, off := range t.Offsets {
		if off < 0 || q.Topic == "" || q.Broker == "" || q.QueueID < 0 {
			return nil, fmt.Errorf("%w: offset %d of queue %s/%s/%d", errDamaged, off, q.Topic, q.Broker, q.QueueID)
		}
		table[rocketmq.Queue{Topic: q.Topic, Broker: q.Broker, ID: int(q.QueueID)}] = off
	}
	return table, nil
}

// fileName returns the name of a group's directory, which is valid on every file
// system.
func fileName(group string) string {
	var b strings.Builder
	for _, c := range []byte(group) {
		if c >= '0' && c <= '9' || c >= 'A' && c <= 'Z' || c >= 'a' && c <= 'z' || c == '-' || c == '_' {
			b.WriteByte(c)
		} else {
			fmt.Fprintf(&b, "%%%02X", c)
		}
	}
	return b.String()
}
