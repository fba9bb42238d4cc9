package testbroker_test

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/admin"
	"github.com/gorocketmq/rocketmq/producer"
	"github.com/gorocketmq/rocketmq/testbroker"
	"github.com/gorocketmq/rocketmq/topology"
)

// caseInsensitiveDir returns a directory in which the store of broker-a seems to ignore case.
func caseInsensitiveDir(t *testing.T) string {
	dir := t.TempDir()
	store := filepath.Join(dir, "broker-a")
	require.NoError(t, os.MkdirAll(filepath.Join(store, "consumequeue"), 0o755))
	if _, err := os.Stat(filepath.Join(store, "CONSUMEQUEUE")); err != nil {
		require.NoError(t, os.Symlink("consumequeue", filepath.Join(store, "CONSUMEQUEUE")))
	}
	return dir
}

func TestNamesThatDifferOnlyInCase(t *testing.T) {
	ctx := t.Context()
	cluster := testbroker.New(t, testbroker.Dir(caseInsensitiveDir(t)), testbroker.AutoCreate(true),
		testbroker.Topic("letters", 1), declareGroup(topology.Group{Name: "billing", MaxRetries: new(1)}))
	for range 2 {
		a := admin.New(cluster.Client(t))
		require.ErrorContains(t, a.CreateTopic(ctx, admin.TopicConfig{Name: "Letters"}), "ignores case")
		require.ErrorContains(t, a.SetGroup(ctx, admin.GroupConfig{Name: "Billing"}), "ignores case")
		p, err := producer.New(cluster.Client(t), producer.WithAutoCreate(1))
		require.NoError(t, err)
		_, err = p.Send(ctx, &rocketmq.Message{Topic: "Letters", Body: []byte("a"), Delay: rocketmq.DelayLevel(1)})
		require.ErrorIs(t, err, rocketmq.ErrInvalidMessage)
		require.ErrorContains(t, err, "ignores case")
		cluster.Restart("broker-a")
	}
	a := admin.New(cluster.Client(t))
	require.NoError(t, a.DeleteTopic(ctx, "letters"))
	require.NoError(t, a.CreateTopic(ctx, admin.TopicConfig{Name: "Letters"}))
}
