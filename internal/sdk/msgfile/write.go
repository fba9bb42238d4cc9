// Package msgfile writes and reads messages as JSON Lines, and sends what it has read to a topic.
// The keys are those that rmq prints with -o json; docs/reference/EXPORT.md describes them.
package msgfile

import (
	"encoding/base64"
	"strconv"
	"time"
	"unicode/utf16"
	"unicode/utf8"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/base/textfile"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// Append appends the line for a message, with its LF.
func Append(dst []byte, m *rocketmq.MessageView) []byte {
	begin := len(dst)
	dst = appendString(append(dst, `{"id":`...), m.ID)
	dst = appendString(append(dst, `,"topic":`...), m.Topic)
	dst = appendString(append(dst, `,"broker":`...), m.Queue.Broker)
	dst = strconv.AppendInt(append(dst, `,"queue":`...), int64(m.Queue.ID), 10)
	dst = strconv.AppendInt(append(dst, `,"offset":`...), m.Offset, 10)
	dst = append(m.StoredAt.UTC().AppendFormat(append(dst, `,"storedAt":"`...), time.RFC3339Nano), '"')
	if m.Tag != "" {
		dst = appendString(append(dst, `,"tag":`...), m.Tag)
	}
	if len(m.Keys) > 0 {
		before := `,"keys":[`
		for _, key := range m.Keys {
			dst, before = appendString(append(dst, before...), key), ","
		}
		dst = append(dst, ']')
	}
	if m.ShardingKey != "" {
		dst = appendString(append(dst, `,"shardingKey":`...), m.ShardingKey)
	}
	if m.LiteTopic != "" { // it is among the properties, too, where earlier releases read it
		dst = appendString(append(dst, `,"liteTopic":`...), m.LiteTopic)
	}
	dst = appendProperties(dst, m.Properties)
	if utf8.Valid(m.Body) {
		// Escapes can make a body six times as long, and so too long for Read.
		if line := appendString(append(dst, `,"body":`...), string(m.Body)); len(line)-begin < textfile.MaxSize {
			return append(line, "}\n"...)
		}
	}
	return append(base64.StdEncoding.AppendEncode(append(dst, `,"bodyBase64":"`...), m.Body), "\"}\n"...)
}

func appendProperties(dst []byte, p rocketmq.Properties) []byte {
	before := `,"properties":{`
	for name, value := range p.All() {
		if !wire.IsSystemProperty(name, p.Get) {
			dst, before = appendString(append(appendString(append(dst, before...), name), ':'), value), ","
		}
	}
	if before == "," {
		dst = append(dst, '}')
	}
	return dst
}

// appendString appends s in quotes. Unlike jsontext.AppendQuote, it also escapes the invisible characters that JSON
// allows, because terminals act on them. Bytes that are not UTF-8 become U+FFFD.
func appendString(dst []byte, s string) []byte {
	dst = append(dst, '"')
	for {
		n := plainPrefix(s)
		if dst, s = append(dst, s[:n]...), s[n:]; s == "" {
			return append(dst, '"')
		}
		r, size := utf8.DecodeRuneInString(s)
		switch s = s[size:]; {
		case r == '"' || r == '\\':
			dst = append(dst, '\\', byte(r))
		case r == '\n':
			dst = append(dst, `\n`...)
		case r == '\r':
			dst = append(dst, `\r`...)
		case r == '\t':
			dst = append(dst, `\t`...)
		case r >= 0x4e00 && r <= 0x9fff || strconv.IsGraphic(r): // the range spares Chinese text a search
			dst = utf8.AppendRune(dst, r)
		case r > 0xffff:
			high, low := utf16.EncodeRune(r)
			dst = appendUnit(appendUnit(dst, high), low)
		default:
			dst = appendUnit(dst, r)
		}
	}
}

// plainPrefix returns the number of bytes at the start of s that are printable ASCII and need no escape.
func plainPrefix(s string) int {
	for i := range len(s) {
		if c := s[i]; c < ' ' || c > '~' || c == '"' || c == '\\' {
			return i
		}
	}
	return len(s)
}

func appendUnit(dst []byte, r rune) []byte {
	const hex = "0123456789abcdef"
	return append(dst, '\\', 'u', hex[r>>12&15], hex[r>>8&15], hex[r>>4&15], hex[r&15])
}
