package msgfile

import (
	"bytes"
	"encoding/json"
	"encoding/json/jsontext"
	"strconv"
	"strings"
	"testing"
	"time"
	"unicode/utf8"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/sdk/view"
	"github.com/gorocketmq/rocketmq/internal/test/slow"
)

func readAll(text string) (entries []*Entry, _ error) {
	for e, err := range Read(strings.NewReader(text), "T") {
		if err != nil {
			return entries, err
		}
		entries = append(entries, e)
	}
	return entries, nil
}

// The format is released, so this line must stay readable. Delays and transaction marks are left out.
func TestFormat(t *testing.T) {
	const line = `{"id":"A1","topic":"orders","broker":"b","queue":3,"offset":7,"storedAt":"2026-01-31T14:30:00.25Z","tag":"paid",` +
		`"keys":["k1","k2"],"shardingKey":"s","properties":{"_SYS_MSG_PRIORITY_":"2","region":"eu"},"body":"` + "\u4e66" + ` \"x\"\n\u001b\u202e"}` + "\n"
	m := &rocketmq.MessageView{
		ID: "A1", Topic: "orders", Queue: rocketmq.Queue{Broker: "b", ID: 3}, Offset: 7, StoredAt: time.UnixMilli(1769869800250),
		Tag: "paid", Keys: []string{"k1", "k2"}, ShardingKey: "s", Body: []byte("\u4e66 \"x\"\n\x1b\u202e"),
		Properties: rocketmq.NewProperties(map[string]string{"region": "eu", "_SYS_MSG_PRIORITY_": "2", "DELAY": "3", "TRAN_MSG": "true", "UNIQ_KEY": "A1"}),
	}
	require.Equal(t, line, string(Append(nil, m)))
	entries, err := readAll("\ufeff\r\n" + line)
	require.NoError(t, err)
	m.Topic = "T"
	require.Equal(t, []*Entry{{Message: *m.Message(), Broker: "b", Queue: 3, At: 2, Sum: entries[0].Sum, line: []byte(line[:len(line)-1])}}, entries)
}

func TestBadLinesAreNamed(t *testing.T) {
	for line, want := range map[string]string{
		`hello`:                              `want a JSON object at column 1, found "hello"; to send each line as a body`,
		`[{"body":"x"}]`:                     "want a JSON object",
		`{"body":"x`:                         "ends too early",
		`{`:                                  "on one line",
		`{"body":"x"}{"body":"y"}`:           "want the end of the line at column 13",
		`{"body":"x",}`:                      "invalid JSON at column 12",
		`{"body":{"a":1}}`:                   `"body": want a string`,
		`{"body":"x","tag":"a|\u0002"}`:      "separator",
		`{"body":"x","keys":[""]}`:           "must not be empty",
		`{"body":"x","properties":{"n":""}}`: "is empty",
		`{"body":"x","properties":{"":"1"}}`: "no name",
		`{"body":"x","properties":{"a\u0001":"1"}}`: "separators",
		`{"tag":"x"}`:                             `want either "body" or "bodyBase64"; to send each line as a body, use rmq send`,
		`{"body":"x","bodyBase64":"eA=="}`:        "want either",
		`{"bodyBase64":"e!"}`:                     "illegal base64",
		`{"body":"x","body":"y"}`:                 "occurs twice",
		`{"body":"\ud800"}`:                       "invalid surrogate pair",
		`{"body":"\x41"}`:                         "column 10: invalid escape sequence",
		"{\"body\":\"\xe9\"}":                     "not UTF-8",
		`{"body":"x","sharding_key":"k"}`:         `did you mean "shardingKey"?`,
		`{"body":"x","tags":"a"}`:                 `did you mean "tag"?`,
		`{"body":"x","keys":"k"}`:                 "want an array",
		`{"body":"x","keys":["a b"]}`:             "blanks",
		`{"body":"x","queue":-1}`:                 "whole number",
		`{"body":"x","queue":2147483648}`:         "whole number",
		`{"body":"x","queue":1.5}`:                "whole number",
		`{"body":"x","other":tru}`:                "invalid JSON at column 24",
		`{"body":"x","properties":{"n":1}}`:       `"properties": want a string`,
		`{"body":"x","properties":{"DELAY":"1"}}`: "reserved",
	} {
		entries, err := readAll(`{"body":"good","tag":null,"later":[{"a":1.5}]}` + "\n\n" + line + "\n" + `{"body":"unread"}`)
		require.Len(t, entries, 1, line)
		require.ErrorContains(t, err, "line 3: ", line)
		require.ErrorContains(t, err, want, line)
	}
}

func TestOversizedLinesAreRefused(t *testing.T) {
	for members, want := range map[string]string{
		strings.Repeat(`"x":1,`, maxIgnored+1):                    "limit of 1000 unknown keys",
		`"keys":[` + strings.Repeat(`"a",`, maxValue/4) + `"a"],`: "limit of 1 MiB",
		`"t` + strings.Repeat("_", 10_000) + `ag":"a",`:           `did you mean "tag"?`,
	} {
		_, err := readAll("{" + members + `"body":"x"}`)
		require.ErrorContains(t, err, want)
		require.Less(t, len(err.Error()), 200)
	}
}

// A round must not hold thousands of long lines because their bodies are short.
func TestIgnoredValuesCountInARound(t *testing.T) {
	entries, err := readAll(`{"body":"x","other":"` + strings.Repeat("x", 10_000) + `"}`)
	require.NoError(t, err)
	require.Greater(t, entries[0].size(), 10_000)
}

func TestLenientLines(t *testing.T) {
	entries, err := readAll(`{"bodyBase64":"eH\nk=","body":null,"properties":{"a":"1","a":"2"},"x":1,"x":2}`)
	require.NoError(t, err)
	require.Equal(t, "xy", string(entries[0].Body))
	require.Equal(t, map[string]string{"a": "2"}, entries[0].Properties)
}

// With escapes, the line would be longer than the reader allows.
func TestLargestBodyOfControlCharacters(t *testing.T) {
	slow.Test(t)
	body := make([]byte, rocketmq.MaxBody)
	entries, err := readAll(string(Append(nil, &rocketmq.MessageView{Body: body})))
	require.NoError(t, err)
	require.True(t, bytes.Equal(body, entries[0].Body))
}

func TestPropertiesThatNoBrokerStores(t *testing.T) {
	_, err := readAll(`{"body":"x","tag":"` + strings.Repeat("t", rocketmq.MaxProperties-20) + `"}`)
	require.ErrorIs(t, err, rocketmq.ErrTooLarge)
}

// The line of any stored message can be read.
func FuzzStoredProperties(f *testing.F) {
	f.Add("TAGS\x01 a||b\x01\x02KEYS\x01k\t1  \n\x02__SHARDINGKEY\x01\x01\x02\xff\x01\xfe\x02DELAY\x013\x02e\x01")
	f.Fuzz(func(t *testing.T, properties string) {
		var m rocketmq.MessageView
		view.Properties(&m, properties[:min(len(properties), 4096)], new([]string))
		_, err := readAll(string(Append(nil, &m)))
		require.NoError(t, err)
	})
}

// Each body survives, and no line can control a terminal.
func FuzzRoundTrip(f *testing.F) {
	for _, body := range []string{"plain text, long enough for words", "\xff\xfe\x00", "\ufffd\U000e0001\U0001f600\x7f\u0085", `1234567"\12345678`, "\xed\xa0\x80"} {
		f.Add([]byte(body))
	}
	f.Fuzz(func(t *testing.T, body []byte) {
		line := string(Append(nil, &rocketmq.MessageView{Body: body}))
		require.True(t, json.Valid([]byte(line)), line)
		require.Equal(t, len(line)-1, strings.IndexFunc(line, func(r rune) bool { return !strconv.IsGraphic(r) }))
		require.Equal(t, utf8.Valid(body), strings.Contains(line, `"body":`))
		entries, err := readAll(line)
		require.NoError(t, err)
		require.Equal(t, string(body), string(entries[0].Body))
	})
}

// What the reader accepts is JSON, and means the same to package json.
func FuzzRead(f *testing.F) {
	f.Add(`{"id":"A","offset":12,"queue":3,"broker":"b","tag":"t","keys":["a","b"],"shardingKey":"s","properties":{"a":"b"},"body":"\ud83d\ude00\/\n"}`)
	f.Add(` { "bodyBase64" : "/w==" , "body" : null , "x" : [1e3, {"y": -0.5}, true] } `)
	f.Add("{\"body\":\"a\"}\r\n\n{\"body\":\"b")
	f.Fuzz(func(t *testing.T, line string) {
		if _, err := readAll(line); err != nil {
			require.Regexp(t, `^line \d+: `, err.Error())
		}
		var got, want Entry
		if got.parse(new(jsontext.Decoder), []byte(line)) != nil {
			return
		}
		var members map[string]json.RawMessage
		require.NoError(t, json.Unmarshal([]byte(line), &members))
		var body string
		for name, into := range map[string]any{
			"body": &body, "bodyBase64": &want.Body, "tag": &want.Tag, "keys": &want.Keys, "shardingKey": &want.ShardingKey,
			"properties": &want.Properties, "broker": &want.Broker, "queue": &want.Queue,
		} {
			if members[name] != nil {
				require.NoError(t, json.Unmarshal(members[name], into))
			}
		}
		require.Equal(t, body+string(want.Body), string(got.Body))
		require.Equal(t, strings.Join(want.Keys, "\x00"), strings.Join(got.Keys, "\x00"))
		got.Body, want.Body, got.Keys, want.Keys, got.Ignored = nil, nil, nil, nil, nil
		require.Equal(t, want, got)
	})
}
