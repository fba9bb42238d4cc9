package store

import (
	"fmt"
	"path/filepath"
	"runtime"
	"strings"
	"sync"

	"github.com/gorocketmq/rocketmq/internal/server/mfile"
)

// dirNames makes sure that each topic can have a directory of its own.
type dirNames struct {
	ignoresCase bool // as by default on macOS and Windows
	windows     bool

	mu     sync.Mutex        // guards owners
	owners map[string]string // topics, by their name in lower case
}

// newDirNames finds out the rules of the file system that has dir, whose last element is in lower case.
func newDirNames(fsys mfile.FS, dir string) *dirNames {
	_, err := fsys.ReadDir(filepath.Join(filepath.Dir(dir), strings.ToUpper(filepath.Base(dir))))
	return &dirNames{
		ignoresCase: err == nil,
		windows:     runtime.GOOS == "windows" && !fsys.InMemory(),
		owners:      map[string]string{},
	}
}

// ClaimTopic reserves the directory of a topic until the topic is deleted. It fails if the file system
// does not allow the name, or cannot tell it from the name of another topic.
func (s *Store) ClaimTopic(topic string) error {
	n := s.dirNames
	if n.windows && (strings.Contains(topic, "|") || !filepath.IsLocal(topic)) { // the latter for names such as NUL
		return fmt.Errorf("topic %s needs a directory of that name, which Windows does not allow", topic)
	}
	if !n.ignoresCase {
		return nil
	}
	folded := strings.ToLower(topic)
	n.mu.Lock()
	defer n.mu.Unlock()
	if owner, taken := n.owners[folded]; taken && owner != topic {
		return fmt.Errorf("topic %s would share a directory with topic %s, because this file system ignores case", topic, owner)
	}
	n.owners[folded] = topic
	return nil
}

// ReleaseTopic undoes ClaimTopic, unless the topic has queues.
func (s *Store) ReleaseTopic(topic string) {
	if len(s.queues.ids(topic)) > 0 {
		return
	}
	n := s.dirNames
	folded := strings.ToLower(topic)
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.owners[folded] == topic {
		delete(n.owners, folded)
	}
}
