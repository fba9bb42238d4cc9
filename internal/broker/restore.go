package broker

import (
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"maps"
	"path/filepath"
	"slices"
	"strings"

	"github.com/gorocketmq/rocketmq/internal/broker/config"
	"github.com/gorocketmq/rocketmq/internal/broker/delay"
	"github.com/gorocketmq/rocketmq/internal/broker/offsets"
	"github.com/gorocketmq/rocketmq/internal/broker/store"
	"github.com/gorocketmq/rocketmq/internal/broker/topics"
	"github.com/gorocketmq/rocketmq/internal/server/persist"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// What a start does when the state files do not match the store.
//
// Lost progress: without consumer offsets, or the offsets of delay levels or timers, messages
// would be consumed or delivered again. Only the operator can decide that, so the broker does not
// start, and the error says how to continue. These files exist from the first start on. They may
// only be missing if the store shows that there was no progress, or if its last user was a broker that
// writes them at the first progress (Apache, and commit d754f46), which leaves no savedMarker.
//
// Lost topics and groups are created again from the queues and the offsets.
//
// Progress ahead of the store: the store has lost its end in a power failure, it is an older
// copy than the files, or the broker is a slave that becomes the master and had not received
// the end of the log. New messages would be skipped until the queue is as long as before, so
// offsets are moved back to the end of their queue.
//
// A slave has the tables of its master, so it checks nothing.

// restorer makes the tables agree with the store, before either is used.
type restorer struct {
	cfg   *config.Config
	log   *slog.Logger
	store *store.Store
	*tables
	saver *persist.Saver
}

func (r *restorer) restore() error {
	if r.cfg.Role != config.Slave {
		if err := r.checkProgress(); err != nil {
			return err
		}
	}
	r.topics.AddBuiltin(builtinTopics(r.cfg))
	r.restoreTopics(!r.saver.Found(r.topics), 0)
	if !r.saver.Found(r.groups) {
		r.restoreGroups()
	}
	return nil
}

func builtinTopics(c *config.Config) topics.Builtin {
	return topics.Builtin{
		Cluster: c.Cluster, Broker: c.Name, AutoCreate: c.AutoCreateTopic, DefaultQueues: c.DefaultTopicQueues,
		TraceTopic: c.TraceTopic, ClusterTopic: c.ClusterTopic, BrokerTopic: c.BrokerTopic, Journal: c.Election.Enabled,
	}
}

// limitProgress moves progress back to the end of the store. It is called before the broker
// serves as the master.
func (b *core) limitProgress() {
	r := &restorer{cfg: &b.cfg, log: b.log, store: b.store, tables: b.tables, saver: b.saver}
	r.limitOffsets()
	r.limitDelays()
}

// takeOver is called when a slave becomes the master. Its log may have messages of topics that it
// has not copied yet. Queues that begin before copied, where its log ended when it copied the
// topics, belong to topics that the old master has deleted. Queues of which it has no messages
// continue where consumers are.
func (b *core) takeOver(copied int64) {
	r := &restorer{cfg: &b.cfg, log: b.log, store: b.store, tables: b.tables, saver: b.saver}
	r.restoreTopics(true, copied)
	r.restoreQueues(copied)
	r.eachOffset(func(topic, _ string, id int32, offset int64) {
		if b.topics.Get([]byte(topic)) != nil {
			b.store.BeginQueue(topic, id, offset)
		}
	})
	b.topics.BeginTerm()
	b.saver.SaveSoon(b.topics)
}

// expectConsumersAhead is called when consumers may have read messages that this broker lacks.
// They will continue where the queues end now.
func (b *core) expectConsumersAhead() {
	ends := map[string]map[int32]int64{}
	var readers []offsets.Reader
	for name, cfg := range b.topics.Snapshot().Topics {
		ends[name] = map[int32]int64{}
		for id := range max(cfg.ReadQueues, cfg.WriteQueues) {
			ends[name][id] = b.store.MaxOffset(name, id)
		}
		readers = append(readers, b.readersOf(name)...)
	}
	b.offsets.TakeOver(ends, b.groups.Names(), readers)
}

// readersOf returns the groups whose connected members read a topic. A slave knows them from
// heartbeats, even before it has copied the groups.
func (b *core) readersOf(topic string) (readers []offsets.Reader) {
	for _, name := range b.clients.Subscribers(topic) {
		r := offsets.Reader{Group: name, Topic: topic}
		if g, _ := b.clients.Group(name); g.Broadcasting() {
			for _, m := range g.Members {
				r.Broadcast = append(r.Broadcast, m.Conn)
			}
		}
		readers = append(readers, r)
	}
	return readers
}

// checkProgress returns an error if progress is lost.
func (r *restorer) checkProgress() error {
	var errs []error
	lost := func(file, why, without string) {
		errs = append(errs, fmt.Errorf("%s and its backup are missing or empty, but %s; restore the file from a copy, or %s",
			filepath.Join(configDir(r.cfg), file), why, without))
	}
	lostTable := lost
	if r.savedOnlyProgress() {
		lostTable = func(file, why, _ string) {
			r.log.Warn("a state file was never saved, although "+why+"; messages may be delivered again", "file", file)
		}
	}
	if !r.saver.Found(r.offsets) && r.hadConsumers() {
		lostTable(offsets.File, "groups may have consumed from this store", "write {} into it to have all groups begin like new ones")
	}
	if !r.saver.Found(r.levels) && delay.HadDeliveries(r.store) {
		lostTable(delay.OffsetsFile, "delayed messages of this store have been delivered", "write {} into it to have them delivered again")
	}
	if r.lacksTimerCheckpoint() && delay.HadTimers(r.store) {
		lost(delay.CheckpointFile, "timer messages of this store have been delivered", "fill it with 4096 zero bytes to have them delivered again")
	}
	return errors.Join(errs...)
}

// savedMarker is a file in the store's directory. It says that all state files have existed.
const savedMarker = "stateSaved"

func markerPath(c *config.Config) string { return filepath.Join(c.Store.Dir, savedMarker) }

func hasMarker(c *config.Config) bool {
	_, err := c.Store.FS.ReadFile(markerPath(c))
	return !errors.Is(err, fs.ErrNotExist)
}

// savedOnlyProgress reports whether the state files are those of a broker that does not write them at its start.
func (r *restorer) savedOnlyProgress() bool {
	list, _ := r.cfg.Store.FS.ReadDir(configDir(r.cfg))
	return len(list) > 0 && !hasMarker(r.cfg)
}

// hadConsumers reports whether groups may have consumed from the store, according to the other
// tables and the queues. If the topics are lost as well, probably the whole directory is.
func (r *restorer) hadConsumers() bool {
	for _, name := range r.groups.Names() {
		if !wire.IsBuiltinGroup(name) {
			return true
		}
	}
	return slices.ContainsFunc(r.store.Topics(), func(topic string) bool {
		return wire.IsRetryTopic(topic) || !r.saver.Found(r.topics) && !wire.IsSystemTopic(topic)
	})
}

// lacksTimerCheckpoint reports whether timers are enabled but have no checkpoint.
func (r *restorer) lacksTimerCheckpoint() bool {
	data, err := r.cfg.Store.FS.ReadFile(filepath.Join(configDir(r.cfg), delay.CheckpointFile))
	return !r.cfg.NoTimers && (errors.Is(err, fs.ErrNotExist) || err == nil && len(data) == 0)
}

// restoreTopics creates missing topics for which the store has queues: all of them, or only those
// that the broker itself creates on first use, because it does not wait until they are saved.
// Queues whose first record is before the log position from do not count.
func (r *restorer) restoreTopics(all bool, from int64) {
	queues := map[string]int32{}
	note := func(topic string, id int32) { queues[topic] = max(queues[topic], id+1) }
	for _, topic := range r.store.Topics() {
		for _, id := range r.store.Queues(topic) {
			if from > 0 {
				if _, u, ok := r.store.NextUnit(topic, id, 0); !ok || u.Phy < from {
					continue
				}
			}
			note(topic, id)
		}
	}
	if all { // groups may have offsets in queues without messages
		r.eachOffset(func(topic, _ string, id int32, _ int64) { note(topic, id) })
	}
	var made []string
	for _, name := range slices.Sorted(maps.Keys(queues)) {
		own := wire.IsRetryTopic(name) || wire.IsDLQTopic(name) || name == wire.TopicTranCheckMax
		if r.topics.Lookup(name) != nil || !own && (!all || r.topics.IsSystem(name)) || wire.ValidateTopic(name) != nil {
			continue
		}
		cfg := wire.NewTopicConfig(name)
		cfg.ReadQueues = min(queues[name], wire.MaxQueues)
		cfg.WriteQueues = cfg.ReadQueues
		r.topics.Put(cfg) // the start registers all topics
		made = append(made, name)
	}
	switch {
	case len(made) == 0:
	case all:
		r.log.Warn("topics are missing in topics.json and were created again from their queues: check their numbers of queues, permissions and attributes", "topics", made)
	default:
		r.log.Info("topics that had not been saved were created again from their queues", "topics", made)
	}
}

// restoreQueues adds queues to their topics that have records from the log position from on. The
// old master added them after the topics were copied.
func (r *restorer) restoreQueues(from int64) {
	for name, cfg := range r.topics.Snapshot().Topics {
		had := max(cfg.ReadQueues, cfg.WriteQueues)
		need := had
		for _, id := range r.store.Queues(name) {
			if _, u, ok := r.store.NextUnit(name, id, r.store.MaxOffset(name, id)-1); ok && u.Phy >= from {
				need = max(need, id+1)
			}
		}
		if need > had && !r.topics.IsSystem(name) {
			cfg.ReadQueues, cfg.WriteQueues = need, need
			r.topics.Put(cfg)
			r.log.With("topic", name).Warn("queues with messages were added to a topic: check its number of queues", "before", had, "now", need)
		}
	}
}

// restoreGroups creates the groups that have offsets or a retry topic.
func (r *restorer) restoreGroups() {
	names := map[string]bool{}
	r.eachOffset(func(_, group string, _ int32, _ int64) { names[group] = true })
	for _, topic := range r.topics.Names() {
		if group, ok := strings.CutPrefix(topic, wire.RetryPrefix); ok {
			names[group] = true
		}
	}
	var made []string
	for _, name := range slices.Sorted(maps.Keys(names)) {
		if r.groups.Lookup(name) == nil && !wire.IsSystemGroup(name) && wire.ValidateGroup(name) == nil {
			r.groups.Put(wire.NewSubscriptionGroup(name))
			made = append(made, name)
		}
	}
	if len(made) > 0 {
		r.log.Warn("subscriptionGroup.json is lost; groups were created again with default settings: check their maximum attempts", "groups", made)
	}
}

func (r *restorer) eachOffset(f func(topic, group string, queueID int32, offset int64)) {
	for key, queues := range r.offsets.Snapshot().Offsets {
		if topic, group, ok := strings.Cut(key, "@"); ok {
			for id, offset := range queues {
				if !wire.IsSpareQueue(id) {
					f(topic, group, id, offset)
				}
			}
		}
	}
}

// limitOffsets moves offsets that are ahead of their queue back to its end. That is a reset,
// because the commits of running members are ahead, too.
func (r *restorer) limitOffsets() {
	n, example := 0, ""
	r.eachOffset(func(topic, group string, id int32, offset int64) {
		end := r.store.MaxOffset(topic, id)
		if _, _, lite := wire.SplitLightQueue(topic); lite || offset <= end { // package pop knows where lite topics end
			return
		}
		if wire.IsSystemGroup(group) { // the broker's own
			r.offsets.Commit([]byte(group), []byte(topic), id, end)
		} else {
			r.offsets.Rewind([]byte(group), []byte(topic), id, end)
		}
		n++
		example = fmt.Sprintf("%s@%s queue %d: %d instead of %d", topic, group, id, end, offset)
	})
	if n > 0 {
		r.log.Warn("consumer offsets were ahead of their queues: the store has lost its end, or is older than consumerOffset.json; groups continue at the end of the queues",
			"offsets", n, "example", example)
	}
}

// limitDelays does the same for the delay levels.
func (r *restorer) limitDelays() {
	for level, offset := range r.levels.Levels() {
		if end := r.store.MaxOffset(wire.TopicSchedule, level-1); offset > end {
			r.log.Warn("the offset of a delay level was ahead of its queue; it continues at the end", "level", level, "offset", offset, "now", end)
			r.levels.Set(level-1, end, 0)
		}
	}
}
