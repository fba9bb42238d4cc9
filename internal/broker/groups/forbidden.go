package groups

import "github.com/gorocketmq/rocketmq/internal/wire"

// Readable reports whether a group may read a topic. It does not allocate.
func (t *Table) Readable(group, topic string) bool {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return t.forbidden[group][topic]&wire.PermRead == 0
}

// SetReadable allows or forbids a group to read a topic. Neither needs to exist.
func (t *Table) SetReadable(group, topic string, readable bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	switch bans := t.forbidden[group]; {
	case readable:
		if delete(bans, topic); len(bans) == 0 {
			delete(t.forbidden, group)
		}
	case bans == nil:
		t.forbidden[group] = map[string]int32{topic: wire.PermRead}
	default:
		bans[topic] = wire.PermRead
	}
	t.noteChange()
}
