package testbroker_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/producer"
	"github.com/gorocketmq/rocketmq/testbroker"
)

// Without a name server, a client cannot know whether a group has a master.
func TestSendBlamesUnreachableNameServers(t *testing.T) {
	for name, listed := range map[string]bool{"master still listed": true, "no master listed": false} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := testbroker.New(t, testbroker.Virtual(), testbroker.NameServers(2), testbroker.Replicas(1), testbroker.Topic("T", 1))
				p, err := producer.New(defaultClient(t, c))
				require.NoError(t, err)
				send := func() error {
					_, err := p.Send(t.Context(), &rocketmq.Message{Topic: "T", Body: []byte("m")})
					return err
				}
				time.Sleep(time.Minute)
				require.NoError(t, send())
				c.Kill("namesrv-0")
				if listed {
					c.Kill("namesrv-1")
					c.Kill("broker-a")
				} else {
					c.Kill("broker-a")
					require.ErrorContains(t, send(), "majority")
					c.Kill("namesrv-1")
				}
				err = send()
				require.ErrorIs(t, err, rocketmq.ErrNameServer)
				require.ErrorContains(t, err, c.NameServers()[1])
				require.NotContains(t, err.Error(), "majority")
			})
		})
	}
}
