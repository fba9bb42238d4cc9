//go:build unix

package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/gorocketmq/rocketmq/internal/test/apache"
	"github.com/gorocketmq/rocketmq/internal/test/proc"
)

// catchUpLimit is how long the members get for the messages that are left. It outlasts a broker's lock.
const catchUpLimit = 2 * time.Minute

// A run is one event with one client.
type run struct {
	event
	cluster      *cluster
	client, addr string
	topics       []string
	ledger       *ledger
	producer     instance
	members      []instance
	providerBack atomic.Int64 // in ms since 1970; 0: there is no outage
}

func measure(ctx context.Context, c *cluster, e event, client string) (_ result, err error) {
	r := &run{event: e, cluster: c, client: client, ledger: new(ledger)}
	defer r.kill()
	if err := r.setUp(ctx); err != nil {
		return result{}, err
	}
	// The first start is not what is measured.
	if err := r.underLoad(ctx, func() error { return nil }); err != nil {
		return result{}, err
	}
	r.ledger.reset()
	err = r.underLoad(ctx, func() error {
		defer sleep(ctx, step)
		return e.happen(r, ctx)
	})
	return r.ledger.result(), err
}

func (r *run) setUp(ctx context.Context) (err error) {
	if r.topics, err = r.cluster.createTopics(ctx, 1+r.moreTopics); err != nil {
		return err
	}
	if r.addr, err = r.cluster.entrance(ctx, r.proxied); err != nil {
		return err
	}
	for range members {
		if err := r.addMember(ctx); err != nil {
			return err
		}
	}
	r.producer, err = r.startApplication(ctx, "producer")
	return err
}

func (r *run) addMember(ctx context.Context) error {
	p, err := r.startApplication(ctx, "member")
	r.members = append(r.members, p)
	return err
}

// An instance is a process of the application.
type instance struct {
	*proc.Process
	input io.Writer
}

func (r *run) startApplication(ctx context.Context, role string) (instance, error) {
	self, err := os.Executable()
	if err != nil {
		return instance{}, err
	}
	args := []string{role, r.addr, strings.Join(r.topics, ","), strconv.FormatBool(r.ordered)}
	cmd := exec.Command(self, append([]string{"application", r.client}, args...)...)
	cmd.Env = []string{"HOME=" + r.cluster.launcher.Home}
	if r.client == "java" {
		cmd = apache.Java(r.cluster.launcher.Home, r.cluster.classPath, []string{"-Xmx128m"}, "Events", args...)
	}
	input, err := cmd.StdinPipe()
	if err != nil {
		return instance{}, err
	}
	cmd.Stdout = proc.Lines(r.ledger.note)
	p, err := start(ctx, cmd, "ready")
	return instance{p, input}, err
}

// underLoad sends messages for a moment and during f. Then it waits until they are handled.
func (r *run) underLoad(ctx context.Context, f func() error) error {
	sending, stop := context.WithCancel(ctx)
	errs := make([]error, senders)
	var loops sync.WaitGroup
	for sender := range senders {
		loops.Go(func() { errs[sender] = r.keepSending(sending, sender) })
	}
	sleep(ctx, step/2)
	err := f()
	stop()
	loops.Wait()
	for until := time.Now().Add(catchUpLimit); err == nil && !r.ledger.isQuiet() && time.Now().Before(until); {
		if !sleep(ctx, 100*time.Millisecond) {
			break
		}
	}
	return errors.Join(append(errs, err, ctx.Err())...)
}

// keepSending sends one message at a time, and does not make up for lost time.
func (r *run) keepSending(ctx context.Context, sender int) error {
	gap := time.Second / time.Duration(r.perSecond)
	for next := time.Now().Add(time.Duration(sender) * gap); sleep(ctx, time.Until(next)); {
		next = time.Now().Add(senders * gap)
		number, sent := r.ledger.add(sender)
		takes := quickCall
		if r.slowEvery > 0 && number%r.slowEvery == 0 {
			takes = slowCall
		}
		var notBefore int64
		if number%providerEvery == 0 {
			notBefore = r.providerBack.Load()
		}
		if _, err := fmt.Fprintln(r.producer.input, sender, number, takes.Milliseconds(), notBefore); err != nil {
			return err
		}
		select {
		case <-sent:
		case <-r.producer.Done():
			return errors.New("the producer has ended")
		}
	}
	return nil
}

func (r *run) kill() {
	r.producer.Kill()
	for _, p := range r.members {
		p.Kill()
	}
}
