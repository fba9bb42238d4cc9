package main

import (
	"context"
	"debug/buildinfo"
	"errors"
	"fmt"
	"net"
	"path/filepath"
	"runtime/debug"
	"slices"
	"strings"
	"time"
)

const officialModule = "github.com/apache/rocketmq-client-go/v2"

// switchWorkloads returns the workloads of -switch that -only selects.
func switchWorkloads(s settings) []workload {
	backlog := workload{Name: "backlog", Op: "backlog", Workers: 20, goals: faster(15), Text: "push consumer reads a backlog"}
	senders := workload{Name: "sync-128", Op: "send", Workers: 128, goals: faster(4), Text: "128 synchronous senders"}.behind(s, 0)
	senders.Name, senders.direct = "loopback/sync-128", true
	ws := []workload{backlog.behind(s, 20*time.Millisecond), senders}
	return slices.DeleteFunc(ws, func(w workload) bool { return !selected(w.Name, s.only) })
}

// switched compares two builds of this program, both with the loads of official.go: one with the
// official client, and one in which a replace line has put contrib/clientgo in its place.
func switched(ctx context.Context, s settings) error {
	if s.java.interop == "" || len(s.java.versions) != 1 {
		return errors.New("-interop DIR and one version in -apache are required; use make bench-switch")
	}
	if s.network.serve != "" || s.network.attach != "" {
		return errors.New("-serve and -attach belong to -network")
	}
	ws := switchWorkloads(s)
	if len(ws) == 0 {
		return fmt.Errorf("no workload matches -only %q", s.only)
	}
	builds := map[string]string{"official": filepath.Join(s.builds, "official"), "ours": filepath.Join(s.builds, "ours")}
	official, err1 := buildinfo.ReadFile(builds["official"])
	ours, err2 := buildinfo.ReadFile(builds["ours"])
	if err := errors.Join(err1, err2); err != nil {
		return err
	}
	release, err := replacedRelease(official.Deps, ours.Deps)
	if err != nil {
		return fmt.Errorf("-switch %s: %w", s.builds, err)
	}
	res, err := newResult(s, "switch", fmt.Sprintf("the same program with rocketmq-client-go %s, at Apache RocketMQ %s, heap %s, warmed up for at least %v",
		release, s.java.versions[0], s.java.heap, s.java.warm))
	if err != nil {
		return err
	}
	candidates := s // two clients are a partial run of -network, but a whole one here
	candidates.network.clients = []string{"official", "ours"}
	r, err := startRemote(ctx, candidates)
	if err != nil {
		return err
	}
	defer r.stop()
	r.builds = builds
	if err := r.warm(ctx, candidates, ws); err != nil {
		return err
	}
	if res.Reports, err = r.compareAll(ctx, candidates, ws); err != nil {
		return err
	}
	res.Method += measuredRoundTrips(res.Reports)
	return res.finish(s)
}

// replacedRelease returns the version of the official client that two builds require. Only the
// second may have replaced it.
func replacedRelease(official, ours []*debug.Module) (string, error) {
	is := func(m *debug.Module) bool { return m.Path == officialModule }
	i, j := slices.IndexFunc(official, is), slices.IndexFunc(ours, is)
	if i < 0 || j < 0 || official[i].Version != ours[j].Version || official[i].Replace != nil || ours[j].Replace == nil {
		return "", errors.New("both builds must require the same version of " + officialModule + ", and only ours may replace it")
	}
	return official[i].Version, nil
}

// bypass makes the broker advertise its own address, or again that of the relay. Even without a
// delay, the relay would take CPU time from both.
func (r *remote) bypass(direct bool) error {
	const updateBrokerConfig, getBrokerClusterInfo = 25, 106
	if direct == r.direct {
		return nil
	}
	host, port, _ := net.SplitHostPort(r.broker.addr)
	if !direct {
		host = relayHost
	}
	// Setting the permission makes the broker register at once.
	_, _, err := callBody(r.broker.addr, updateBrokerConfig, nil, []byte("brokerIP1="+host+"\nbrokerPermission=6\n"))
	for end := time.Now().Add(40 * time.Second); err == nil; time.Sleep(5 * time.Millisecond) {
		var listed string
		if _, listed, err = call(r.broker.namesrv, getBrokerClusterInfo, nil); strings.Contains(listed, net.JoinHostPort(host, port)) {
			r.direct = direct
			return nil
		}
		if err == nil && time.Now().After(end) {
			err = fmt.Errorf("the name server lists %s", listed)
		}
	}
	return fmt.Errorf("advertising the broker at %s: %w", host, err)
}
