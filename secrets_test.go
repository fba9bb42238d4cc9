package rocketmq_test

import (
	"encoding/json"
	"fmt"
	"log/slog"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/admin"
	"github.com/gorocketmq/rocketmq/producer"
	"github.com/gorocketmq/rocketmq/testbroker"
)

// printed returns what fmt, slog and JSON make of a value, alone and in a struct.
func printed(value any) string {
	var out strings.Builder
	for _, v := range []any{value, struct{ Field any }{value}} {
		fmt.Fprintf(&out, "%v %+v %#v\n", v, v, v)
		slog.New(slog.NewTextHandler(&out, nil)).Info("", "v", v)
		slog.New(slog.NewJSONHandler(&out, nil)).Info("", "v", v)
		_ = json.NewEncoder(&out).Encode(v) // an error shows nothing
	}
	return out.String()
}

func TestNoValueShowsASecret(t *testing.T) {
	const secret = "s3cr3t"
	user := testbroker.User{Name: "ann", Password: secret}
	cluster := testbroker.New(t, testbroker.Users(user), testbroker.Topic("orders", 1))
	client := cluster.Client(t, user.Credentials())
	p, err := producer.New(client)
	require.NoError(t, err)
	_, denied := p.Send(t.Context(), &rocketmq.Message{Topic: "orders", Body: []byte("x")})
	require.ErrorIs(t, denied, rocketmq.ErrUnauthorized)
	_, invalid := rocketmq.NewClient(rocketmq.WithNameServers("https://ann:" + secret + "@ns:9876"))
	require.Error(t, invalid)
	credentials := rocketmq.Credentials{AccessKey: "ann", SecretKey: secret, SecurityToken: secret}
	static := rocketmq.StaticCredentials("ann", secret)

	for _, v := range []any{
		credentials, &credentials, static, struct{ hidden rocketmq.CredentialsProvider }{static}, rocketmq.WithCredentials(static),
		user, &user, cluster, client, client.Health(), p, admin.New(client), denied, invalid,
	} {
		assert.NotContains(t, printed(v), secret, "%T", v)
	}
}

// Credentials can be read from a configuration, but their encoded form must not pass for complete ones.
func TestDecodingCredentials(t *testing.T) {
	var c rocketmq.Credentials
	require.NoError(t, json.Unmarshal([]byte(`{"AccessKey":"ann","SecretKey":"key"}`), &c))
	require.Equal(t, "key", c.SecretKey)
	encoded, err := json.Marshal(c)
	require.NoError(t, err)
	require.Error(t, json.Unmarshal(encoded, &c))
}
