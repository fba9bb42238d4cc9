package offsets

import (
	"cmp"
	"encoding/json"
	"slices"
)

// ResetPending reports whether a queue has a reset that no pull has finished.
func (t *Table) ResetPending(group, topic string, queueID int32) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.groups[group][topic][queueID].reset != nil
}

// EncodeResets returns the pending resets, for the followers in an elected group. Without them, the
// next commit of a consumer that does not know of a reset would undo it.
func (t *Table) EncodeResets() []byte {
	var list []Committed
	t.mu.Lock()
	for group, byTopic := range t.groups {
		for topic, queues := range byTopic {
			for id, e := range queues {
				if e.reset != nil {
					list = append(list, Committed{Group: group, Topic: topic, QueueID: id, Offset: e.reset.target})
				}
			}
		}
	}
	t.mu.Unlock()
	slices.SortFunc(list, func(a, b Committed) int {
		return cmp.Or(cmp.Compare(a.Group, b.Group), cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.QueueID, b.QueueID))
	})
	doc, _ := json.Marshal(list) // cannot fail for these types
	return doc
}

// DecodeResets adds pending resets. Call it after [Table.Decode], which removes all.
func (t *Table) DecodeResets(doc []byte) error {
	var list []Committed
	if err := json.Unmarshal(doc, &list); err != nil {
		return err
	}
	for _, r := range list {
		t.Reset([]byte(r.Group), []byte(r.Topic), r.QueueID, r.Offset)
	}
	return nil
}
