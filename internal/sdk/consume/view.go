package consume

import (
	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/compress"
	"github.com/gorocketmq/rocketmq/internal/sdk/cache"
)

// Views decodes the stored messages of one queue from the body of a pull response, as a
// consumer gets them: with decompressed bodies and unpacked batches. A body that cannot be
// decompressed stays as it is stored. Views takes ownership of body. On an error it returns the
// messages before the one that cannot be read. Package testbroker uses it to look at
// messages without consuming them.
func Views(q rocketmq.Queue, body []byte) ([]*rocketmq.MessageView, error) {
	p, _, err := cache.Decode(q, body, cache.Range{}, func(topic string) string { return topic }, func(string) bool { return true })
	var f compress.Inflater
	for i, v := range p.Views {
		if b, ferr := f.Inflate(v.Body, p.Message(i).Meta().SysFlag); ferr == nil {
			v.Body = b
		}
	}
	return p.Views, err
}
