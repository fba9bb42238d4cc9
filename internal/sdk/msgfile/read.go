package msgfile

import (
	"bytes"
	"encoding/base64"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"iter"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/gorocketmq/rocketmq/internal/base/textfile"
)

// Read yields the messages of a file as prepared entries for a topic. It skips empty lines. An error
// names its line, and is the last item.
func Read(r io.Reader, topic string) iter.Seq2[*Entry, error] {
	return func(yield func(*Entry, error) bool) {
		var number int64
		var sum uint32
		for line, err := range textfile.Lines(r) {
			if number++; err == nil && len(bytes.TrimSpace(line)) == 0 {
				continue
			}
			sum = crc32.Update(sum, crc32.IEEETable, line)
			e := &Entry{Topic: topic, At: number, Sum: sum, line: string(line)}
			if err == nil {
				err = e.parse(e.line)
			}
			if err == nil {
				err = e.Prepare()
			}
			if err != nil {
				yield(nil, fmt.Errorf("line %d: %w", number, err))
				return
			}
			if !yield(e, nil) {
				return
			}
		}
	}
}

// The keys that Read uses, as indexes of usedKeys.
const (
	keyBody = iota
	keyBodyBase64
	keyTag
	keyKeys
	keyShardingKey
	keyLiteTopic
	keyProperties
	keyBroker
	keyQueue
)

var usedKeys = [...]string{"body", "bodyBase64", "tag", "keys", "shardingKey", "liteTopic", "properties", "broker", "queue"}

// listedKeys are those that rmq prints besides the keys of an export, in lines that have the first of them.
var listedKeys = []string{
	"offsetId", "storedIn", "systemProperties", "bornAt", "bornHost", "dueAt", "attempt",
	"resent", "discarded", "reason", "error", "partial", "failedBrokers",
}

// BodyHint is for those whose lines are payloads rather than messages.
const BodyHint = "to send each line as a body, use rmq send"

// parse sets the fields that a line has. They share its memory.
func (e *Entry) parse(line string) error {
	if !utf8.ValidString(line) {
		return errors.New(`it is not UTF-8; save the file as UTF-8, and put binary data into "bodyBase64"`)
	}
	s := scanner{line: line, rest: line}
	var seen [len(usedKeys)]bool
	bodies := 0
	if s.skipSpace(); strings.IndexAny(s.rest, "{[") != 0 { // an array is rather one of messages
		s.want("a JSON object")
		return fmt.Errorf("%w; %s", s.err, BodyHint)
	}
	s.list('{', '}', "a JSON object", func() {
		name := s.name()
		key := slices.Index(usedKeys[:], name)
		switch {
		case s.err != nil:
		case name == "id", name == "topic", name == "offset", name == "storedAt":
			s.skip()
		case key < 0:
			if meant := misspelt(name); meant != "" {
				s.failf("unknown key %q; did you mean %q?", name, meant)
			}
			e.Ignored = append(e.Ignored, name)
			s.skip()
		case seen[key]:
			s.failf("the key %q occurs twice", name)
		case s.null():
			seen[key] = true
		default:
			if seen[key] = true; key == keyBody || key == keyBodyBase64 {
				bodies++
			}
			if e.parseValue(&s, key); s.err != nil {
				s.err = fmt.Errorf("%q: %w", name, s.err)
			}
		}
	})
	if s.skipSpace(); s.rest != "" {
		s.want("the end of the line")
	}
	if bodies == 0 {
		s.failf(`want either "body" or "bodyBase64"; %s`, BodyHint)
	} else if bodies > 1 {
		s.failf(`want either "body" or "bodyBase64"`)
	}
	if slices.Contains(e.Ignored, listedKeys[0]) {
		e.Ignored = slices.DeleteFunc(e.Ignored, func(name string) bool { return slices.Contains(listedKeys, name) })
	}
	return s.err
}

func (e *Entry) parseValue(s *scanner, key int) {
	switch key {
	case keyBody:
		e.Body = data(s.string())
	case keyBodyBase64:
		var err error
		if e.Body, err = base64.StdEncoding.DecodeString(s.string()); err != nil {
			s.failf("%w", err)
		}
	case keyTag:
		e.Tag = s.string()
	case keyKeys:
		s.list('[', ']', "an array of strings", func() { e.Keys = append(e.Keys, s.string()) })
	case keyShardingKey:
		e.ShardingKey = s.string()
	case keyLiteTopic:
		e.LiteTopic = s.string()
	case keyProperties:
		e.Properties = map[string]string{}
		s.list('{', '}', "an object of strings", func() {
			name := s.name()
			e.Properties[name] = s.string() // the last one counts, as in a stored message
		})
	case keyBroker:
		e.Broker = s.string()
	case keyQueue:
		e.Queue = s.count()
	}
}

// misspelt returns the key that an unknown one probably stands for, or "". Other unknown keys are
// ignored, because later versions may print more.
func misspelt(name string) string {
	name = strings.Map(func(r rune) rune {
		if r == '_' || r == '-' || r == ' ' {
			return -1
		}
		return r
	}, strings.ToLower(name))
	switch name {
	case "tags":
		return "tag"
	case "key":
		return "keys"
	case "property":
		return "properties"
	case "queueid":
		return "queue"
	}
	for _, key := range usedKeys {
		if strings.EqualFold(name, key) {
			return key
		}
	}
	return ""
}
