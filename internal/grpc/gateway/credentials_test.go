package gateway

import (
	"crypto/hmac"
	"crypto/sha1"
	"errors"
	"fmt"
	"net/http"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq/internal/server/acl"
)

const dateTime = "20260102T150405Z"

func authorization(credential, password, verb string) string {
	mac := hmac.New(sha1.New, []byte(password))
	mac.Write([]byte(dateTime))
	return fmt.Sprintf("MQv2-HMAC-SHA1 Credential=%s, SignedHeaders=x-mq-date-time, Signature="+verb, credential, mac.Sum(nil))
}

func securedRig(t *testing.T) *rig {
	e, err := acl.New(acl.Settings{Authentication: true, Initial: acl.Credentials{Name: "ann", Password: "secret"}}, "")
	require.NoError(t, err)
	return newRig(t, Config{Users: func() (*acl.Engine, error) { return e, nil }})
}

func (r *rig) clientWith(header string) *client {
	c := r.client(nil)
	c.header.Set("Authorization", header)
	c.header.Set("X-Mq-Date-Time", dateTime)
	return c
}

func TestSignatures(t *testing.T) {
	secured, open := securedRig(t), newRig(t, Config{})
	for _, tc := range [][2]string{
		{authorization("ann", "secret", "%X"), "hello"},
		{authorization("ann//Rocketmq", "secret", "%x"), "hello"},
		{authorization("ann", "guess", "%x"), "the name or password is wrong"},
		{authorization("bob", "secret", "%x"), "the name or password is wrong"},
		{authorization("", "", "%x"), "no credentials"},
		{"", "no credentials"},
		{authorization("ann", "secret", "%xz"), "malformed"},
		{"Bearer x", "malformed"},
	} {
		require.Contains(t, secured.clientWith(tc[0]).hello(), tc[1], tc[0])
		require.Contains(t, open.clientWith(tc[0]).hello(), "hello")
	}
	require.Contains(t, secured.log.String(), `"audit: authentication failed" reason="wrong password" user=ann request=Heartbeat addr=`)
}

func TestNoCallsWithoutTheUsers(t *testing.T) {
	r := newRig(t, Config{Users: func() (*acl.Engine, error) { return nil, errors.New("no users") }})
	require.Equal(t, "200 OKno users", r.client(nil).hello())
}

func TestGuessingIsSlowedDown(t *testing.T) {
	for _, atOnce := range []int{1, 400} {
		synctest.Test(t, func(t *testing.T) {
			c, begin := securedRig(t).clientWith(authorization("ann", "guess", "%x")), time.Now()
			c.hello()                // opens the connection
			for range 400 / atOnce { // 200 are free, and each further one takes 50 ms
				var calls sync.WaitGroup
				for range atOnce {
					calls.Go(func() { c.hello() })
				}
				calls.Wait()
			}
			require.Greater(t, time.Since(begin), 5*time.Second, atOnce)
		})
	}
}

func FuzzParseCredentials(f *testing.F) {
	f.Add(authorization("ann//Rocketmq", "secret", "%x"), dateTime)
	f.Fuzz(func(t *testing.T, header, date string) {
		c, err := parseCredentials(http.Header{"Authorization": {header}, "X-Mq-Date-Time": {date}})
		if err != nil || header == "" {
			require.Zero(t, c)
			return
		}
		require.NotEmpty(t, c.mac)
		require.NotEmpty(t, c.dateTime)
		require.Contains(t, header, c.user)
	})
}
