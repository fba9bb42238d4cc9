package main

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"unicode/utf16"
	"unicode/utf8"

	"github.com/gorocketmq/rocketmq/admin"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// object is the JSON form of a result that is a sentence otherwise.
type object map[string]any

func (c *call) json() bool { return c.cmd.String("output") == "json" }

// print writes a struct or a slice of structs; see formatText. As JSON it is one line,
// so a command that prints several results writes JSON Lines.
func (c *call) print(v any) error {
	if c.json() {
		return c.printJSON(v)
	}
	_, err := fmt.Fprint(c.stdout, formatText(v))
	return err
}

// printResult prints v unless the call that returned it has failed completely, and
// returns the error of that call.
func (c *call) printResult(v any, err error) error {
	if noResult(err) {
		return err
	}
	c.missing = err
	return errors.Join(err, c.print(v))
}

// done reports a change with a sentence, or with v as JSON.
func (c *call) done(v any, format string, args ...any) error {
	if c.json() {
		return c.printJSON(v)
	}
	_, err := fmt.Fprintln(c.stdout, escapeLines(fmt.Sprintf(format, args...)))
	return err
}

// doneUnless calls done unless err is a complete failure, and returns err.
func (c *call) doneUnless(err error, v any, format string, args ...any) error {
	if noResult(err) {
		return err
	}
	c.missing = err
	if some, ok := errors.AsType[*admin.PartialError](err); ok {
		format, args = "Only on %s: %s", []any{words(some.Succeeded), fmt.Sprintf(format, args...)}
	}
	return errors.Join(err, c.done(v, format, args...))
}

// notef tells the user something that is not part of the result.
func (p *process) notef(format string, args ...any) {
	lines := strings.Split(fmt.Sprintf(format, args...), "\n")
	for i, line := range lines {
		lines[i] = wire.CutRemark(line) // It may quote input of any length.
	}
	fmt.Fprintln(p.stderr, escapeLines(strings.Join(lines, "\n")))
}

func (c *call) printJSON(v any) error {
	var text bytes.Buffer
	enc := json.NewEncoder(&text)
	enc.SetEscapeHTML(false)
	if err := enc.Encode(v); err != nil {
		return err
	}
	doc := bytes.TrimSpace(text.Bytes())
	if c.missing != nil {
		var err error
		if doc, err = markPartial(doc, c.missing); err != nil {
			return err
		}
	}
	// JSON allows control characters above ASCII, but terminals act on them.
	line := make([]byte, 0, text.Len())
	for _, r := range string(doc) + "\n" {
		if r == '\n' || strconv.IsGraphic(r) {
			line = utf8.AppendRune(line, r)
			continue
		}
		for _, unit := range utf16.AppendRune(nil, r) {
			line = fmt.Appendf(line, `\u%04x`, unit)
		}
	}
	_, err := c.stdout.Write(line)
	return err
}

// escape writes control characters and invalid UTF-8 as in Go, so that data from the
// cluster cannot control the terminal or forge lines.
func escape(s string) string {
	var b strings.Builder
	b.Grow(len(s))
	for s != "" {
		r, n := utf8.DecodeRuneInString(s)
		if strconv.IsGraphic(r) && r != utf8.RuneError {
			b.WriteString(s[:n])
		} else {
			b.WriteString(strings.Trim(strconv.Quote(s[:n]), `"`))
		}
		s = s[n:]
	}
	return b.String()
}

// escapeLines is like escape, but keeps line breaks.
func escapeLines(s string) string { return strings.Join(rows(strings.Split(s, "\n"), escape), "\n") }

// rows converts each item. The result is not nil, so it is [] in JSON.
func rows[T, R any](items []T, convert func(T) R) []R {
	out := make([]R, len(items))
	for i, item := range items {
		out[i] = convert(item)
	}
	return out
}

// count returns "1 queue" or "2 queues".
func count[N int | int64](n N, noun string) string {
	if n != 1 {
		noun += "s"
	}
	return fmt.Sprint(n, " ", noun)
}

func errorText(err error) string {
	if err == nil {
		return ""
	}
	return err.Error()
}

// known returns nil, which is printed as "-" or null, for a negative number.
func known(n int64) *int64 {
	if n < 0 {
		return nil
	}
	return &n
}
