package rocketmq_test

import (
	"encoding/json"
	"fmt"
	"testing"

	"github.com/gorocketmq/rocketmq/testbroker"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	rocketmq "github.com/apache/rocketmq-client-go/v2"
	"github.com/apache/rocketmq-client-go/v2/admin"
	"github.com/apache/rocketmq-client-go/v2/consumer"
	"github.com/apache/rocketmq-client-go/v2/primitive"
	"github.com/apache/rocketmq-client-go/v2/producer"
)

func TestNoValueShowsASecret(t *testing.T) {
	const secret = "s3cr3t"
	servers := primitive.NewPassthroughResolver(testbroker.New(t).NameServers())
	credentials := primitive.Credentials{AccessKey: "ann", SecretKey: secret, SecurityToken: secret}
	trace := &primitive.TraceConfig{Credentials: credentials}
	p, err := rocketmq.NewProducer(producer.WithNsResolver(servers), producer.WithCredentials(credentials), producer.WithTrace(trace))
	require.NoError(t, err)
	defer p.Shutdown()
	c, err := rocketmq.NewPushConsumer(consumer.WithGroupName("G"), consumer.WithNsResolver(servers), consumer.WithCredentials(credentials), consumer.WithTrace(trace))
	require.NoError(t, err)
	defer c.Shutdown()
	a, err := admin.NewAdmin(admin.WithResolver(servers), admin.WithCredentials(credentials))
	require.NoError(t, err)
	defer a.Close()

	for _, v := range []any{credentials, trace, *trace, struct{ C primitive.Credentials }{credentials}, p, c, a} {
		encoded, _ := json.Marshal(v) // an error shows nothing
		assert.NotContains(t, fmt.Sprintf("%v %+v %#v %s", v, v, v, encoded), secret, "%T", v)
	}
}

func TestHTTPSMeansTLS(t *testing.T) {
	cluster := testbroker.New(t, testbroker.Topic("T", 1))
	servers := primitive.NewPassthroughResolver([]string{"https://" + cluster.NameServers()[0]})
	p, err := rocketmq.NewProducer(producer.WithNsResolver(servers))
	require.NoError(t, err)
	defer p.Shutdown()
	require.NoError(t, p.Start())
	_, err = p.SendSync(t.Context(), primitive.NewMessage("T", []byte("x")))
	require.Error(t, err, "the cluster has no TLS")
	require.Empty(t, cluster.Messages("T"))
}
