package msgfile

import (
	"bytes"
	"encoding/base64"
	"encoding/json/jsontext"
	"encoding/json/v2"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"iter"
	"math"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/base/textfile"
)

// Read yields the messages of a file as prepared entries for a topic. It skips empty lines. An error
// names its line, and is the last item.
func Read(r io.Reader, topic string) iter.Seq2[*Entry, error] {
	return func(yield func(*Entry, error) bool) {
		var number int64
		var sum uint32
		var d jsontext.Decoder
		for line, err := range textfile.Lines(r) {
			if number++; err == nil && len(bytes.TrimSpace(line)) == 0 {
				continue
			}
			sum = crc32.Update(sum, crc32.IEEETable, line)
			e := &Entry{Topic: topic, At: number, Sum: sum, line: bytes.Clone(line)}
			if err == nil {
				err = e.parse(&d, line)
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

// usedKeys are the keys that Read uses.
var usedKeys = [...]string{"body", "bodyBase64", "tag", "keys", "shardingKey", "liteTopic", "properties", "broker", "queue"}

// listedKeys are those that rmq prints besides the keys of an export, in lines that have the first of them.
var listedKeys = []string{
	"offsetId", "storedIn", "systemProperties", "bornAt", "bornHost", "dueAt", "attempt",
	"resent", "discarded", "reason", "error", "partial", "failedBrokers",
}

// Limits of a line, beside its length. Short JSON values take many times their size in memory.
const (
	maxIgnored = 1000    // keys
	maxValue   = 1 << 20 // bytes of a used value other than the body; brokers store 32 KiB
)

// BodyHint is for those whose lines are payloads rather than messages.
const BodyHint = "to send each line as a body, use rmq send"

// duplicateNames is needed because a stored message can have a property twice. The last one counts, here as there.
var duplicateNames = jsontext.AllowDuplicateNames(true)

// parse sets the fields that a line has. It resets d, whose buffers serve all lines.
func (e *Entry) parse(d *jsontext.Decoder, line []byte) error {
	if !utf8.Valid(line) {
		return errors.New(`it is not UTF-8; save the file as UTF-8, and put binary data into "bodyBase64"`)
	}
	d.Reset(bytes.NewBuffer(line), duplicateNames)
	switch d.PeekKind() {
	case '{':
	case '[': // It is rather an array of messages than a body.
		return unexpected("a JSON object", line, 0)
	default:
		return fmt.Errorf("%w; %s", unexpected("a JSON object", line, 0), BodyHint)
	}
	bodies, err := e.parseObject(d)
	if err != nil {
		return explain(err, line)
	}
	if end := d.InputOffset(); len(bytes.Trim(line[end:], space)) > 0 {
		return unexpected("the end of the line", line, end)
	}
	switch {
	case bodies == 0:
		return fmt.Errorf(`want either "body" or "bodyBase64"; %s`, BodyHint)
	case bodies > 1:
		return errors.New(`want either "body" or "bodyBase64"`)
	}
	if slices.Contains(e.Ignored, listedKeys[0]) {
		e.Ignored = slices.DeleteFunc(e.Ignored, func(name string) bool { return slices.Contains(listedKeys, name) })
	}
	return nil
}

// parseObject reads the members one by one, because a struct would neither keep the order of the ignored keys
// nor allow duplicates only among the properties.
func (e *Entry) parseObject(d *jsontext.Decoder) (bodies int, _ error) {
	if _, err := d.ReadToken(); err != nil {
		return 0, err
	}
	var seen [len(usedKeys)]bool
	for {
		token, err := d.ReadToken()
		if err != nil || token.Kind() == '}' {
			return bodies, err
		}
		name := token.String()
		key := slices.Index(usedKeys[:], name)
		if key < 0 {
			if err := e.skip(d, name); err != nil {
				return 0, err
			}
			continue
		}
		if seen[key] {
			return 0, fmt.Errorf("the key %q occurs twice", name)
		}
		seen[key] = true
		if d.PeekKind() != 'n' && (name == "body" || name == "bodyBase64") {
			bodies++
		}
		if err := e.parseValue(d, name); err != nil {
			return 0, fmt.Errorf("%q: %w", name, err)
		}
	}
}

// skip passes the value of a key that Read does not use.
func (e *Entry) skip(d *jsontext.Decoder, name string) error {
	switch name {
	case "id", "topic", "offset", "storedAt":
	default:
		if meant := misspelt(name); meant != "" {
			return fmt.Errorf("unknown key %.64q; did you mean %q?", name, meant)
		}
		if len(e.Ignored) == maxIgnored {
			return fmt.Errorf("it has more than the limit of %d unknown keys", maxIgnored)
		}
		e.Ignored = append(e.Ignored, name)
	}
	return d.SkipValue()
}

func (e *Entry) parseValue(d *jsontext.Decoder, name string) error {
	if d.PeekKind() == 'n' {
		return d.SkipValue()
	}
	value, err := d.ReadValue()
	if err != nil {
		return err
	}
	if name == "body" || name == "bodyBase64" {
		e.Body, err = parseBody(value, name == "bodyBase64")
		return err
	}
	if len(value) > maxValue {
		return fmt.Errorf("%w: the value is longer than the limit of %d MiB", rocketmq.ErrTooLarge, maxValue>>20)
	}
	switch name {
	case "tag":
		return decode(value, &e.Tag, "a string")
	case "keys":
		return decode(value, &e.Keys, "an array of strings")
	case "shardingKey":
		return decode(value, &e.ShardingKey, "a string")
	case "liteTopic":
		return decode(value, &e.LiteTopic, "a string")
	case "properties":
		return decode(value, &e.Properties, "a string for each name of an object")
	case "broker":
		return decode(value, &e.Broker, "a string")
	default:
		const queueID = "a whole number from 0 to 2147483647"
		err := decode(value, &e.Queue, queueID)
		if err == nil && (e.Queue < 0 || e.Queue > math.MaxInt32) {
			return errors.New("want " + queueID)
		}
		return err
	}
}

func parseBody(value jsontext.Value, encoded bool) ([]byte, error) {
	if value.Kind() != '"' {
		return nil, errors.New("want a string")
	}
	text, err := jsontext.AppendUnquote(nil, value)
	if err != nil || !encoded {
		return text, err
	}
	return base64.StdEncoding.AppendDecode(nil, text) // Unlike package json, it allows wrapped lines.
}

// decode converts a value. want describes its type, for users who do not know the types of Go.
func decode(value jsontext.Value, into any, want string) error {
	err := json.Unmarshal(value, into, duplicateNames)
	if _, wrongType := errors.AsType[*json.SemanticError](err); wrongType {
		return errors.New("want " + want)
	}
	return err
}

// space is the white space of JSON.
const space = " \t\r\n"

// unexpected returns the error for a line in which something else follows an offset.
func unexpected(want string, line []byte, offset int64) error {
	rest := bytes.TrimLeft(line[offset:], space)
	return fmt.Errorf("want %s at column %d, found %.12q", want, 1+utf8.RuneCount(line[:len(line)-len(rest)]), rest)
}

// explain puts a syntax error into the terms of a line.
func explain(err error, line []byte) error {
	if errors.Is(err, io.ErrUnexpectedEOF) {
		return errors.New("it ends too early; each message must be a whole JSON object on one line")
	}
	if syntax, ok := errors.AsType[*jsontext.SyntacticError](err); ok {
		return fmt.Errorf("invalid JSON at column %d: %w", 1+utf8.RuneCount(line[:syntax.ByteOffset]), syntax.Err)
	}
	return err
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
