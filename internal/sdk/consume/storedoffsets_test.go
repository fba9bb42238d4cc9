package consume

import (
	"context"
	"errors"
	"maps"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/sdk/offset"
)

// tableStore is an offset store that records what it is given.
type tableStore struct {
	table map[rocketmq.Queue]int64
	saved []map[rocketmq.Queue]int64
	err   error
}

func (s *tableStore) Load(context.Context, string, []rocketmq.Queue) (map[rocketmq.Queue]int64, error) {
	return s.table, s.err
}

func (s *tableStore) Save(_ context.Context, _ string, offsets map[rocketmq.Queue]int64) error {
	s.saved = append(s.saved, maps.Clone(offsets))
	return s.err
}

func newStoredTest(t *testing.T, store OffsetStore) (*storedOffsets, *queue) {
	_, _, q := newTestConsumer(t)
	q.cursor.SetNext(0)
	s := newStoredOffsets(q.c, store)
	q.c.offsets = s
	return s, q
}

// Only changed offsets are saved. If that fails, they are saved the next time. After a
// reset, the old cursor saves nothing.
func TestSaveOffsets(t *testing.T) {
	store, ctx := &tableStore{}, context.Background()
	s, q := newStoredTest(t, store)
	ps := fill(q, 3)
	finishAll(q.cursor, ps[0])
	require.NoError(t, s.commitNow(ctx, []*queue{q}, false))
	require.NoError(t, s.commitNow(ctx, []*queue{q}, false))
	require.Equal(t, []map[rocketmq.Queue]int64{{q.key: 1}}, store.saved)

	finishAll(q.cursor, ps[1])
	store.err = errors.New("down")
	require.ErrorIs(t, s.commitNow(ctx, []*queue{q}, false), store.err)
	store.err = nil
	require.NoError(t, s.commitNow(ctx, []*queue{q}, false))
	require.Equal(t, []map[rocketmq.Queue]int64{{q.key: 1}, {q.key: 2}, {q.key: 2}}, store.saved)

	old := q.cursor
	q.move(nil, 0, nil)
	finishAll(old, ps[2])
	require.NoError(t, s.commitNow(ctx, []*queue{q}, false))
	require.Equal(t, map[rocketmq.Queue]int64{q.key: 0}, store.saved[3], "the offset after the reset")
}

// Only one call saves at a time. Others wait until their context ends.
func TestSaveWaitsForItsTurn(t *testing.T) {
	s, q := newStoredTest(t, &tableStore{})
	require.NoError(t, s.lock(context.Background()))
	ctx, cancel := context.WithCancel(context.Background())
	cancel()
	require.ErrorIs(t, s.commitNow(ctx, []*queue{q}, false), context.Canceled)
	_, err := s.load(ctx, []gained{{t: q.topic, queues: []rocketmq.Queue{q.key}}})
	require.ErrorIs(t, err, context.Canceled)
	s.turn.Release()
	require.NoError(t, s.commitNow(context.Background(), []*queue{q}, false))
}

// Offsets of other queues and negative ones are ignored. If the store has lost an offset, it is
// saved again.
func TestLoadOffsets(t *testing.T) {
	other := rocketmq.Queue{Topic: "other", Broker: "b"}
	ctx := context.Background()
	store := &tableStore{}
	s, q := newStoredTest(t, store)
	ask := []rocketmq.Queue{q.key}
	for name, tt := range map[string]struct {
		table map[rocketmq.Queue]int64
		err   error
		want  map[rocketmq.Queue]int64
	}{
		"known":    {map[rocketmq.Queue]int64{q.key: 5, other: 7}, nil, map[rocketmq.Queue]int64{q.key: 5}},
		"none":     {nil, nil, map[rocketmq.Queue]int64{}},
		"negative": {map[rocketmq.Queue]int64{q.key: -1}, nil, map[rocketmq.Queue]int64{}},
		"damaged":  {map[rocketmq.Queue]int64{q.key: 5}, ErrOffsetsDamaged, map[rocketmq.Queue]int64{q.key: 5}},
		"failed":   {map[rocketmq.Queue]int64{q.key: 5}, errors.New("down"), nil},
	} {
		t.Run(name, func(t *testing.T) {
			store.table, store.err = tt.table, tt.err
			got, err := s.load(ctx, []gained{{t: q.topic, queues: ask}})
			require.Equal(t, tt.want, got)
			require.Equal(t, tt.want == nil, err != nil)
		})
	}
	store.table, store.err = map[rocketmq.Queue]int64{q.key: 0}, nil
	_, err := s.load(ctx, []gained{{t: q.topic, queues: ask}})
	require.NoError(t, err)
	require.NoError(t, s.commitNow(ctx, []*queue{q}, false))
	require.Empty(t, store.saved, "the store has it")
	store.table = nil
	_, err = s.load(ctx, []gained{{t: q.topic, queues: ask}})
	require.NoError(t, err)
	require.NoError(t, s.commitNow(ctx, []*queue{q}, false))
	require.Equal(t, []map[rocketmq.Queue]int64{{q.key: 0}}, store.saved)
}

func TestQueueThatWasOpenedAfterTheCloseSavesNothing(t *testing.T) {
	store := &tableStore{}
	s, old := newStoredTest(t, store)
	s.c.cancelHandlers(rocketmq.ErrClosed)
	q := s.c.newQueue(old.topic, rocketmq.Queue{Topic: "T", Broker: "b", ID: 4})
	q.open(q.attempt, offset.Start{Offset: 7})
	require.NoError(t, s.commitNow(t.Context(), []*queue{q}, false))
	require.Empty(t, store.saved)
}
