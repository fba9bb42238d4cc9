//go:build unix

package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"sync"
	"time"
)

// An application, like Events.java, prints "ready" when it has started. A body is "SENDER NUMBER MILLISECONDS NOT-BEFORE".
// A producer sends each line of its input, and prints "sent BODY" or "failed BODY".
// A member prints "begin BODY QUEUE", works for that many milliseconds, and prints "end BODY". Before the time
// NOT-BEFORE, in ms since 1970, the message's provider is down. The member then prints nothing, and asks for the message again.

var errProviderDown = errors.New("the provider is down")

// settings configure one application.
type settings struct {
	addr    string
	topics  []string // a producer uses them in turn
	ordered bool
}

// group is named after the first topic.
func (s settings) group() string { return s.topics[0] }

func application(ctx context.Context, args []string) error {
	roles := map[string]func(context.Context, settings) error{
		"ours producer":     ourProducer,
		"ours member":       ourMember,
		"official producer": officialProducer,
		"official member":   officialMember,
	}
	if len(args) != 5 || roles[args[0]+" "+args[1]] == nil {
		return fmt.Errorf("no such application: %v", args)
	}
	return roles[args[0]+" "+args[1]](ctx, settings{addr: args[2], topics: strings.Split(args[3], ","), ordered: args[4] == "true"})
}

// sendInput calls send for each line of the input. The key is empty unless the order matters.
func sendInput(s settings, send func(topic, key, body string) error) error {
	fmt.Println("ready")
	var sends sync.WaitGroup
	defer sends.Wait()
	lines := bufio.NewScanner(os.Stdin)
	for i := 0; lines.Scan(); i++ {
		topic, key, body := s.topics[i%len(s.topics)], "", lines.Text()
		if s.ordered {
			key, _, _ = strings.Cut(body, " ")
		}
		sends.Go(func() {
			if err := send(topic, key, body); err != nil {
				fmt.Println("failed", body)
				return
			}
			fmt.Println("sent", body)
		})
	}
	return lines.Err()
}

func handle(ctx context.Context, body []byte, broker string, queue int) error {
	var sender, number, millis int
	var notBefore int64
	if _, err := fmt.Sscan(string(body), &sender, &number, &millis, &notBefore); err != nil {
		return err
	}
	if time.Now().UnixMilli() < notBefore {
		return errProviderDown
	}
	fmt.Printf("begin %s %s/%d\n", body, broker, queue)
	if !sleep(ctx, time.Duration(millis)*time.Millisecond) {
		return ctx.Err()
	}
	fmt.Println("end", string(body))
	return nil
}
