package main

import (
	"context"
	"errors"
	"fmt"

	"github.com/gorocketmq/rocketmq"
)

func requestCommand() command {
	return command{
		use: "request TOPIC [BODY]", summary: "Send a message and print the reply",
		details:  "A consumer of the topic must reply, with rocketmq.NewReply or Java's\nMessageUtil.createReplyMessage. The command waits as long as --timeout says.",
		examples: []string{"rmq request prices book-17", "rmq request prices --file query.json --timeout 30s -o json"},
		flags: append(contentFlags(),
			stringFlag("file,f FILE", "", "send this file; - is standard input"), noTraceFlag()),
		run: request,
	}
}

func request(ctx context.Context, c *call) (err error) {
	if c.cmd.IsSet("file") == (c.cmd.NArg() > 1) {
		return c.usagef("pass either BODY or --file")
	}
	m, err := messageFromFlags(c)
	if err != nil {
		return err
	}
	p, err := c.newProducer(ctx)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, p.Close(context.WithoutCancel(ctx))) }()
	return eachBody(ctx, c, func(ctx context.Context, body []byte) error {
		ctx, cancel := context.WithTimeout(ctx, c.cmd.Duration("timeout"))
		defer cancel()
		m.Body = body
		reply, err := p.Request(ctx, m)
		switch {
		case errors.Is(err, rocketmq.ErrTimeout) && !errors.As(err, new(*rocketmq.SendError)):
			return fmt.Errorf("the message was sent, but no reply came within %v\nSee who consumes it with rmq topic describe %s, or raise --timeout", c.cmd.Duration("timeout"), m.Topic)
		case err != nil:
			return err
		case !c.json():
			return c.printBody(reply.Body, "")
		}
		return c.printJSON(struct {
			ID         string `json:"id"`
			Properties pairs  `json:"properties"`
			bodyFields
		}{reply.ID, reply.Properties.User(), newBodyFields(reply.Body)})
	})
}
