package testbroker_test

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq/testbroker"
)

func TestLoad(t *testing.T) {
	cluster := testbroker.New(t, testbroker.Topic("orders", 4))
	require.Equal(t, 2, cluster.Load("orders", "testdata/orders.jsonl"))
	got := cluster.Messages("orders")
	require.Len(t, got, 2)
	require.Equal(t, "1001", string(got[0].Body))
	require.Equal(t, "new", got[0].Tag)
	require.Equal(t, []string{"1001"}, got[0].Keys)
	require.Equal(t, map[string]string{"region": "eu"}, got[0].Properties.User())
	require.Equal(t, []byte{0xff, 0}, got[1].Body)
}

func TestLoadNamesWhatIsWrong(t *testing.T) {
	cluster, err := testbroker.Start(t.Context(), testbroker.Topic("orders", 1))
	require.NoError(t, err)
	defer cluster.Close(t.Context())
	failure := func(topic, text string) (reason any) {
		file := filepath.Join(t.TempDir(), "in.jsonl")
		require.NoError(t, os.WriteFile(file, []byte(text), 0o600))
		defer func() { reason = recover() }()
		return cluster.Load(topic, file)
	}
	require.Contains(t, failure("orders", "{\"body\":\"a\"}\n{\"body\":"), "line 2: ")
	require.Contains(t, failure("orders", "\n"), "no messages")
	require.Contains(t, failure("odrers", `{"body":"a"}`), "no route of topic")
}
