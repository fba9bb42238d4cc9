package broker

import (
	"context"
	"io"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/gorocketmq/rocketmq/internal/broker/config"
	"github.com/gorocketmq/rocketmq/internal/broker/prom"
	"github.com/gorocketmq/rocketmq/internal/broker/stats"
	"github.com/gorocketmq/rocketmq/internal/broker/topics"
)

// Metrics for Prometheus. Those that begin with rocketmq_ have the names, labels and buckets of
// Apache 5.3.3; those that begin with rmqbroker_ are our own. docs/broker/METRICS.md lists them.

// storageLabels are those of the metrics of Apache's store.
const storageLabels prom.Labels = `,storage_medium="disk",storage_type="local"`

// scrape is one answer to Prometheus.
type scrape struct {
	*prom.Writer
	b      *Broker
	now    time.Time
	topics []*topics.Topic // sorted
	master bool            // only the master reports backlogs, so that sums over brokers are right
}

func (b *Broker) writeMetrics(ctx context.Context, w io.Writer) error {
	common, err := commonLabels(&b.cfg)
	if err != nil {
		return err
	}
	s := &scrape{Writer: prom.NewWriter(w, common), b: b, now: b.clock.Now(), topics: b.topics.All(), master: b.requests.IsOpen()}
	slices.SortFunc(s.topics, func(a, b *topics.Topic) int { return strings.Compare(a.Name, b.Name) })
	s.broker()
	s.storage()
	s.replication()
	s.election(ctx)
	s.requests()
	s.connections()
	s.incoming()
	s.outgoing()
	s.timers()
	s.transactions()
	if s.master {
		s.backlogs()
		s.waiting()
	}
	return s.Flush()
}

func (s *scrape) broker() {
	b := s.b
	queued, _ := b.workers.Backlog()
	s.Gauge("rocketmq_processor_watermark", "Requests that wait for a worker.").Int(prom.Label("processor", "admin"), int64(queued))
	s.Gauge("rocketmq_broker_permission", "2: write, 4: read, 6: both.").Int("", int64(b.current().Permission))
	s.Gauge("rocketmq_topic_number", "Topics, with those of the system.").Int("", int64(len(s.topics)))
	s.Gauge("rocketmq_consumer_group_number", "Consumer groups, with those of the system.").Int("", int64(len(b.groups.Names())))
	s.Gauge("rmqbroker_start_time_seconds", "When the broker was started, since 1970.").Int("", b.started.Unix())
}

func (s *scrape) storage() {
	st := s.b.store.Stats()
	s.Gauge("rocketmq_storage_size_bytes", "Used space on the disk of the store.").Int(storageLabels, st.DiskTotal-st.DiskAvailable)
	s.Gauge("rocketmq_storage_flush_behind_bytes", "Log that is not on disk yet.").Int(storageLabels, max(st.MaxPhy-st.Flushed, 0))
	s.Gauge("rocketmq_storage_dispatch_behind_bytes", "Log that is not in queues yet.").Int(storageLabels, st.DispatchBehind)
	s.Gauge("rocketmq_storage_message_reserve_time_milliseconds", "Age of the oldest message.").Int(storageLabels, s.age(s.b.earliest()))
	s.Gauge("rmqbroker_log_bytes", "Size of the commit log.").Int("", st.MaxPhy-st.MinPhy)
	s.Gauge("rmqbroker_disk_used_ratio", "Used share of the fullest disk of the store.").Float("", max(st.LogDiskUsed, st.QueueDiskUsed))
	s.Counter("rmqbroker_store_failures_total", "Messages and batches that the store refused.").Int("", s.b.stats.Failed.Load())
	s.Counter("rmqbroker_store_damaged_records_total", "Damaged records that were skipped.").Int("", st.Damaged)
}

func (s *scrape) replication() {
	r := s.b.Replication()
	s.Gauge("rmqbroker_master", "1 if the broker serves as the master.").Bool("", s.master && r.Conflict == nil)
	s.Gauge("rmqbroker_master_connected", "1 if a slave or follower has a master.")
	if r.Role == config.Slave {
		s.Bool("", r.Master.Connected)
	}
	s.Gauge("rmqbroker_slaves", "Connected slaves.").Int("", int64(len(r.Slaves)))
	lags := sums{}
	for _, x := range r.Slaves {
		lags[prom.Label("replica", x.Addr)] = x.Lag
	}
	lags.write(s.Gauge("rmqbroker_slave_lag_bytes", "Log that a slave lacks."))
}

// scrapeMembersTimeout limits how long a scrape waits for a member, whose disk may hang.
const scrapeMembersTimeout = 2 * time.Second

func (s *scrape) election(ctx context.Context) {
	s.Gauge("rmqbroker_election_term", "Grows with each election.")
	healthy, lags := sums{}, sums{}
	if node := s.b.node; node != nil {
		view, _ := node.View()
		s.Int("", int64(view.Term))
		if view.Serving {
			s.readMembers(ctx, healthy, lags)
		}
	}
	healthy.write(s.Gauge("rmqbroker_member_healthy", "1 if the leader sees no problem with a member."))
	lags.write(s.Gauge("rmqbroker_member_lag_bytes", "Log of the leader that a member lacks."))
}

func (s *scrape) readMembers(ctx context.Context, healthy, lags sums) {
	ctx, cancel := context.WithTimeout(ctx, scrapeMembersTimeout)
	defer cancel()
	status, err := s.b.node.Status(ctx)
	if err != nil {
		healthy[prom.Label("member", s.b.cfg.Election.Self)] = 0
		return
	}
	for _, m := range status.Members {
		l := prom.Label("member", m.Name)
		if healthy[l] = 0; m.Problem == "" {
			healthy[l] = 1
		}
		if m.Lag >= 0 {
			lags[l] = m.Lag
		}
	}
}

// age returns the ms since a store time, or 0 if there is no such message.
func (s *scrape) age(stored int64) int64 {
	if stored <= 0 {
		return 0
	}
	return max(s.now.UnixMilli()-stored, 0)
}

// distribution writes a histogram, unless it is empty. Its values are divided by unit.
func (s *scrape) distribution(l prom.Labels, d stats.Distribution, unit int64) {
	if d.Count > 0 {
		s.Buckets(l, d.Bounds, d.Counts[:], d.Sum, unit)
	}
}

// sums has the values of a metric.
type sums map[prom.Labels]int64

func (m sums) write(w *prom.Writer) {
	for _, l := range slices.Sorted(maps.Keys(m)) {
		w.Int(l, m[l])
	}
}
