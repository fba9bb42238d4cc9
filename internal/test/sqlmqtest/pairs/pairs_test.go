package pairs

import (
	"flag"
	"hash/crc32"
	"iter"
	"slices"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
)

var exhaustive = flag.Bool("exhaustive", false, "run each pair with every consumer that accepts it, with and without Batch")

// A feature is an option, a route or a kind of consumer.
type feature struct {
	// covers has the exported names that the feature tests. The first one names the feature.
	covers []string
	// kinds has the consumers that accept the feature; nil means all. The constructor or the compiler must refuse the others.
	kinds []kind
	// apply changes the design of a service, and adds the assertions that must hold with any other feature.
	apply func(s *service)
}

func (f feature) name() string { return f.covers[0] }

func (f feature) accepts(k kind) bool { return f.kinds == nil || slices.Contains(f.kinds, k) }

func (f feature) isKind() bool {
	return slices.ContainsFunc(kindFeatures, func(k feature) bool { return k.name() == f.name() })
}

var features = slices.Concat(kindFeatures, subscribeFeatures, routeFeatures, sqlFeatures, middlewareFeatures, consumerFeatures)

// refusals has the pairs that a constructor refuses, although some consumer accepts each of the two features.
var refusals = [][2]string{
	{"consumer.Broadcast", "consumer.WithStrategy"},
	{"consumer.Broadcast", "sqlmq.PerGroup"},
	{"consumer.Broadcast", "consumer.PerKey"},
	{"consumer.Broadcast", "consumer.Overflow"},
	{"consumer.BatchWait", "consumer.PerKey"},
	{"consumer.BatchWait", "consumer.Overflow"},
}

func TestPairs(t *testing.T) {
	for a, b := range pairsOf(features) {
		if b.isKind() {
			continue // Both are kinds of consumer, and the service has only one.
		}
		t.Run(a.name()+"+"+b.name(), func(t *testing.T) {
			t.Parallel()
			testPair(t, a, b)
		})
	}
}

func testPair(t *testing.T, a, b feature) {
	accepting := slices.DeleteFunc(slices.Clone(allKinds), func(k kind) bool { return !a.accepts(k) || !b.accepts(k) })
	switch {
	case listed(refusals, a.name(), b.name()):
		requireRefused(t, accepting, a, b)
	case len(accepting) == 0 && a.isKind():
		requireRefused(t, a.kinds, a, b)
	case len(accepting) == 0:
		requireRefused(t, allKinds, a, b)
	case *exhaustive:
		for _, k := range accepting {
			t.Run(k.String(), func(t *testing.T) { runService(t, k, a, b) })
			t.Run(k.String()+"+Batch", func(t *testing.T) { runService(t, k, a, b, feature{apply: (*service).useBatches}) })
		}
	default:
		// The hash spreads the pairs over the consumers. A new feature does not move the other pairs.
		k := accepting[crc32.ChecksumIEEE([]byte(a.name()+b.name()))%uint32(len(accepting))]
		t.Run(k.String(), func(t *testing.T) { runService(t, k, a, b) })
	}
}

func runService(t *testing.T, k kind, with ...feature) {
	synctest.Test(t, func(t *testing.T) {
		s := newService(t, k, with)
		require.NoError(t, s.build())
		s.run()
	})
}

func requireRefused(t *testing.T, kinds []kind, with ...feature) {
	for _, k := range kinds {
		synctest.Test(t, func(t *testing.T) {
			err := newService(t, k, with).build()
			if err != errDoesNotCompile {
				require.ErrorIs(t, err, rocketmq.ErrInvalidOption, "with %v", k)
			}
		})
	}
}

// pairsOf returns each unordered pair once, in the order of the list.
func pairsOf[T any](list []T) iter.Seq2[T, T] {
	return func(yield func(T, T) bool) {
		for i, a := range list {
			for _, b := range list[i+1:] {
				if !yield(a, b) {
					return
				}
			}
		}
	}
}

func listed(pairs [][2]string, a, b string) bool {
	return slices.Contains(pairs, [2]string{a, b}) || slices.Contains(pairs, [2]string{b, a})
}
