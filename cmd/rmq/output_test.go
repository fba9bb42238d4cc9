package main

import (
	"encoding/json"
	"strings"
	"testing"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
)

func TestEscape(t *testing.T) {
	require.Equal(t, `\x1b[2J\u009b\u202e\xff\t\n"`+"\u4e2d", escape("\x1b[2J\u009b\u202e\xff\t\n\"\u4e2d"))
}

func FuzzOutputIsHarmless(f *testing.F) {
	f.Add("\x1b]0;title\a\u009b\x7f\U000e0001\n")
	f.Add("\xff\x9b")
	f.Fuzz(func(t *testing.T, body string) {
		var out strings.Builder
		require.NoError(t, (&call{process: &process{stdout: &out}}).printJSON(newBodyFields([]byte(body))))
		text := strings.TrimSuffix(out.String(), "\n") + escape(body)
		require.True(t, utf8.ValidString(text) && !strings.ContainsFunc(text, unicode.IsControl), "%q", text)

		var got struct {
			Body       string
			BodyBase64 []byte
		}
		require.NoError(t, json.Unmarshal([]byte(out.String()), &got))
		require.Equal(t, body, got.Body+string(got.BodyBase64))
	})
}

func TestParsePosition(t *testing.T) {
	now := time.Date(2026, 3, 10, 12, 0, 0, 0, time.FixedZone("", 3600))
	for text, age := range map[string]time.Duration{
		"10m": 10 * time.Minute, "2d": 48 * time.Hour, "11:30": 30 * time.Minute, "2026-03-10": 12 * time.Hour,
		"2026-03-10 11:59:59.500": time.Second / 2, "2026-03-10T10:00:00Z": time.Hour,
	} {
		p, err := parsePosition(text, now)
		require.NoError(t, err, text)
		require.Equal(t, age, now.Sub(p.Time()), text)
	}
	p, err := parsePosition("0", now)
	require.NoError(t, err)
	require.Equal(t, rocketmq.AtOffset(0), p)
	for _, text := range []string{"", "-1", "-5m", "d", "25:00"} {
		_, err := parsePosition(text, now)
		require.Error(t, err, text)
	}
}
