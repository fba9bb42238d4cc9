package rocketmq_test

import (
	"context"
	"runtime"
	"testing"

	"github.com/gorocketmq/rocketmq/testbroker"
	"github.com/stretchr/testify/require"

	rocketmq "github.com/apache/rocketmq-client-go/v2"
	"github.com/apache/rocketmq-client-go/v2/primitive"
	"github.com/apache/rocketmq-client-go/v2/producer"
	"github.com/apache/rocketmq-client-go/v2/rlog"
)

func BenchmarkSendSync(b *testing.B) {
	rlog.SetLogLevel("error")
	cluster := testbroker.New(b, testbroker.Topic("T", 4))
	p, err := rocketmq.NewProducer(producer.WithNameServer(cluster.NameServers()))
	require.NoError(b, err)
	require.NoError(b, p.Start())
	defer p.Shutdown()
	body := make([]byte, 64)
	b.ReportAllocs()
	b.SetParallelism(128 / runtime.GOMAXPROCS(0))
	b.RunParallel(func(pb *testing.PB) {
		for pb.Next() {
			if _, err := p.SendSync(context.Background(), primitive.NewMessage("T", body)); err != nil {
				b.Error(err)
			}
		}
	})
}
