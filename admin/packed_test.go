package admin_test

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/admin"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

func TestReadUnpacksBatches(t *testing.T) {
	virtual(t, func(t *testing.T, e *env) {
		var batch []byte
		for i := range 3 {
			batch = wire.AppendBatchItem(batch, 0, fmt.Append(nil, i), nil)
		}
		cl := e.intercepted(func(req *wire.Frame) *answer {
			switch req.Code {
			case wire.ReqGetMaxOffset:
				return &answer{Ext: &wire.OffsetResponse{Offset: 3}}
			case wire.ReqPullMessage:
				r := wire.Record{Topic: []byte("shop%orders"), SysFlag: wire.SysInnerBatch | wire.SysNeedUnwrap, Body: batch}
				return &answer{Ext: &wire.PullResponse{NextOffset: 3, MaxOffset: 3}, Body: wire.AppendRecord(nil, &r)}
			}
			return nil
		})
		queue := []rocketmq.Queue{{Broker: "broker-a"}}
		require.Equal(t, "0 1 2", bodies(must(all(cl.Read(e.ctx, "orders", admin.Range{Queues: queue})))))
		require.Equal(t, "1 2", bodies(must(all(cl.Read(e.ctx, "orders", admin.Range{Queues: queue, From: rocketmq.AtOffset(1)})))))
	})
}
