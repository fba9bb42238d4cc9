// Package prom writes metrics in the text format of Prometheus, version 0.0.4, and serves them
// over HTTP.
package prom

import (
	"bufio"
	"io"
	"strconv"
	"strings"
)

// Labels are encoded labels, each after a comma. They can be joined with +.
type Labels string

var escape = strings.NewReplacer(`\`, `\\`, `"`, `\"`, "\n", `\n`)

// Label returns one label. The name must be valid; the value may be any text.
func Label(name, value string) Labels {
	return Labels("," + name + `="` + escape.Replace(strings.ToValidUTF8(value, "\uFFFD")) + `"`)
}

// Flag returns a label with the value true or false.
func Flag(name string, value bool) Labels { return Label(name, strconv.FormatBool(value)) }

// Writer writes one metric after the other: first its type, then all its values. After an error it
// writes nothing.
type Writer struct {
	out    *bufio.Writer
	common Labels
	name   string // of the current metric
}

// NewWriter returns a writer that adds common labels, at least one, to each value.
func NewWriter(w io.Writer, common Labels) *Writer {
	return &Writer{out: bufio.NewWriterSize(w, 32<<10), common: common[1:]}
}

// Counter begins a metric that only grows.
func (w *Writer) Counter(name, help string) *Writer { return w.begin(name, "counter", help) }

// Gauge begins a metric that grows and shrinks.
func (w *Writer) Gauge(name, help string) *Writer { return w.begin(name, "gauge", help) }

// Histogram begins a metric whose values are written with [Writer.Buckets].
func (w *Writer) Histogram(name, help string) *Writer { return w.begin(name, "histogram", help) }

func (w *Writer) begin(name, kind, help string) *Writer {
	w.name = name
	_, _ = w.out.WriteString("# HELP " + name + " " + help + "\n# TYPE " + name + " " + kind + "\n")
	return w
}

// Int writes a value.
func (w *Writer) Int(l Labels, v int64) { w.Float(l, float64(v)) }

// Float writes a value.
func (w *Writer) Float(l Labels, v float64) { w.endLine(w.beginLine("", l), v) }

// Bool writes 1 or 0.
func (w *Writer) Bool(l Labels, v bool) {
	if v {
		w.Int(l, 1)
	} else {
		w.Int(l, 0)
	}
}

// Buckets writes a histogram. counts has the number of values in each bucket, and then of those
// above the last bound. Bounds and sum are divided by unit, which must divide the bounds.
func (w *Writer) Buckets(l Labels, bounds, counts []int64, sum, unit int64) {
	var n int64
	for i, bound := range bounds {
		n += counts[i]
		line := strconv.AppendInt(append(w.beginLine("_bucket", l), `,le="`...), bound/unit, 10)
		w.endLine(append(line, `.0"`...), float64(n)) // as Java writes it: queries compare the text
	}
	n += counts[len(bounds)]
	w.endLine(append(w.beginLine("_bucket", l), `,le="+Inf"`...), float64(n))
	w.endLine(w.beginLine("_sum", l), float64(sum)/float64(unit))
	w.endLine(w.beginLine("_count", l), float64(n))
}

func (w *Writer) beginLine(suffix string, l Labels) []byte {
	line := append(append(w.out.AvailableBuffer(), w.name...), suffix...)
	return append(append(append(line, '{'), w.common...), l...)
}

func (w *Writer) endLine(line []byte, v float64) {
	line = strconv.AppendFloat(append(line, "} "...), v, 'f', -1, 64)
	_, _ = w.out.Write(append(line, '\n'))
}

// Flush writes what is buffered, and returns the first error.
func (w *Writer) Flush() error { return w.out.Flush() }
