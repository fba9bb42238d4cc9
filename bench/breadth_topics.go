package main

import "context"

// With several topics, an asynchronous load takes them in turn.
func init() {
	for _, client := range []string{"ours", "official"} {
		plain := drivers[client]
		drivers[client] = func(w workload) driver {
			d := plain(w)
			if w.Op != "async" || w.Topics <= 1 {
				return d
			}
			t := &topicsInTurn{driver: d, topics: w.topics()}
			switch d := d.(type) {
			case *ours:
				t.current = &d.w.Topic
			case *official:
				t.current = &d.w.Topic
			}
			return t
		}
	}
}

// topicsInTurn is a driver that sends each message to the next topic. It serves one worker.
type topicsInTurn struct {
	driver
	topics  []string
	current *string // the topic to which the inner driver sends
	turn    int
}

func (t *topicsInTurn) advance() {
	*t.current = t.topics[t.turn%len(t.topics)]
	t.turn++
}

func (t *topicsInTurn) send(ctx context.Context, body []byte) error {
	t.advance()
	return t.driver.send(ctx, body)
}

func (t *topicsInTurn) async(ctx context.Context, body []byte, done func(error)) {
	t.advance()
	t.driver.async(ctx, body, done)
}
