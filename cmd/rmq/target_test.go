package main

import (
	"testing"

	"github.com/gorocketmq/rocketmq/testbroker"
)

func TestHTTPSMeansTLS(t *testing.T) {
	s, c := newShell(t), testbroker.New(t, testbroker.TLS())
	url := "https://" + c.NameServers()[0]
	s.fails(exitFailure, "topic list -n "+url, "unknown authority")
	s.ok("context set prod -n " + url + " --tls-insecure --tls=false")
	s.ok("topic list --context prod")
}
