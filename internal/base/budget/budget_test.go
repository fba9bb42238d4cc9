package budget

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

// reserveAll reserves pages until one has to wait, and returns their bytes.
func reserveAll(b *Budget, page int64) (bytes int64) {
	for b.TryReserve(page) {
		bytes += page
	}
	return bytes
}

func TestShareLeavesRoomForOthers(t *testing.T) {
	b := New(1600)
	require.EqualValues(t, 1200, reserveAll(b.Share(), 10))
	require.EqualValues(t, 300, reserveAll(b.Share(), 10))
}

func TestStalledSharesDoNotCountForFirstPage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		stuck := New(1000)
		other := stuck.Share()
		require.True(t, stuck.Admit(0, 1000))
		granted := 0
		for range 2 {
			other.Reserve(100, func(int64) { granted++ })
		}
		other.FindStalled()
		require.Zero(t, granted)
		time.Sleep(stalledAfter)
		other.FindStalled()
		require.Equal(t, 1, granted, "one page at a time")
		other.Release(100)
		require.Equal(t, 2, granted)
		other.Release(100)
		stuck.Release(1000)
		require.Empty(t, stuck.holders)
		require.Zero(t, stuck.stalledBytes)
	})
}

func TestOthersReadAheadBesideStalledShare(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		stuck := New(1000)
		other := stuck.Share()
		require.True(t, stuck.TakeSpare(500))
		require.False(t, other.Spare())
		time.Sleep(stalledAfter)
		other.FindStalled()
		require.False(t, stuck.Spare())
		require.True(t, other.TakeSpare(250))
		require.False(t, other.Spare())
	})
}

func TestLargePageIsNotOvertaken(t *testing.T) {
	small := New(1000)
	large, granted := small.Share(), false
	require.EqualValues(t, 700, reserveAll(small, 100))
	large.Reserve(2000, func(int64) { granted = true })
	small.Release(100)
	require.False(t, small.TryReserve(100))
	small.Release(100)
	require.True(t, granted)
}

func TestBodiesAreInflatedInParallelIfThereIsRoom(t *testing.T) {
	for limit, want := range map[int64]int{1 << 20: 1, 256 << 20: 64} {
		b, turns := New(limit), 0
		for b.TryInflating(0) {
			turns++
		}
		require.Equal(t, want, turns)
	}
}

func TestBudgetDoesNotAllocateWhileThereIsRoom(t *testing.T) {
	b := New(256 << 20)
	require.Zero(t, testing.AllocsPerRun(100, func() {
		if !b.TryReserve(100) || !b.Admit(100, 200) || !b.TakeSpare(100) || !b.TryInflating(0) || !b.ResizeBodies(0, 500, 500) {
			t.Error("no room")
		}
		b.EndInflating(0)
		b.ResizeBodies(500, 0, 0)
		b.Release(300)
	}))
}

func TestAbandonedClaimHoldsNothing(t *testing.T) {
	b := New(1000)
	full := reserveAll(b, 100)
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	require.ErrorIs(t, b.Await(ctx, 100), context.Canceled)
	b.Release(full)
	require.Zero(t, b.used)
	require.NoError(t, b.Await(t.Context(), 100))
	require.EqualValues(t, 100, b.used)
}

// Expected responses of all shares fit into three quarters of the limit with the bytes in use, but take no room.
func TestExpect(t *testing.T) {
	b := New(100)
	other := b.Share()
	require.True(t, b.TakeSpare(10))
	require.True(t, b.Expect(30))
	require.True(t, other.Expect(35))
	require.False(t, other.Expect(1))
	require.True(t, other.TakeSpare(10))
	require.False(t, other.TakeSpare(16), "the expected responses would exceed the limit")
	require.False(t, b.Share().TryReserve(16))
	b.EndExpecting(30)
	require.False(t, other.Expect(21))
	require.True(t, other.Expect(20))
}
