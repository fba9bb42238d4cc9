package broker

import "github.com/gorocketmq/rocketmq/internal/wire"

// claimNames reserves the directories of the topics and groups that have no messages yet.
func (b *core) claimNames() {
	for _, topic := range b.topics.Names() {
		if err := b.store.ClaimTopic(topic); err != nil {
			b.log.Error("a topic cannot store messages; delete it", "err", err)
		}
	}
	for _, group := range b.groups.Names() {
		_ = b.claimGroup(group) // it has logged the error
	}
	b.groups.Admit = b.claimGroup
}

// claimGroup fails if the store cannot take the topics that have the name of a group in theirs.
func (b *core) claimGroup(name string) error {
	err := b.store.ClaimTopic(wire.RetryTopic(name))
	if err != nil {
		b.log.Warn("a consumer group needs another name", "group", name, "err", err)
	}
	return err
}

// releaseGroup undoes claimGroup, unless the group's retry topic remains.
func (b *core) releaseGroup(name string) {
	if topic := wire.RetryTopic(name); b.topics.Lookup(topic) == nil {
		b.store.ReleaseTopic(topic)
	}
}
