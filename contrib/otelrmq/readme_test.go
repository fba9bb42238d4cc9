package otelrmq_test

import (
	"flag"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"

	"go.opentelemetry.io/otel/codes"
	"go.opentelemetry.io/otel/sdk/trace/tracetest"
	"go.opentelemetry.io/otel/trace"
)

var update = flag.Bool("update", false, "draw trace.svg from the recorded trace")

func TestReadmeShowsTheExample(t *testing.T) {
	program := strings.NewReplacer("otelrmq_test", "main", "Example()", "main()").Replace(string(must(os.ReadFile("example_test.go"))))
	if !strings.Contains(string(must(os.ReadFile("README.md"))), program) {
		t.Error("the program in README.md differs from example_test.go")
	}
}

// draw returns a timeline in SVG. It has its own background, to suit light and dark pages.
func draw(spans tracetest.SpanStubs) []byte {
	slices.SortFunc(spans, func(a, b tracetest.SpanStub) int { return a.StartTime.Compare(b.StartTime) })
	start := spans[0].StartTime
	scale := 300 / spans[len(spans)-1].EndTime.Sub(start).Seconds()
	b := fmt.Appendf(nil, `<svg xmlns="http://www.w3.org/2000/svg" width="880" height="%d" font-family="sans-serif" font-size="13" fill="#1f2328">
<rect width="100%%" height="100%%" rx="8" fill="#f6f8fa"/><text x="16" y="26" font-weight="bold">Trace %s</text>
`, 46+30*len(spans), spans[0].SpanContext.TraceID())
	depth := map[trace.SpanID]int{}
	for i, s := range spans {
		level := depth[s.Parent.SpanID()] + 1
		depth[s.SpanContext.SpanID()] = level
		color, note := "#0969da", attr(s, "messaging.consumer.group.name")
		if l := attr(s, "messaging.rocketmq.message.delay_time_level"); l != "" {
			note = "delay level " + l
		}
		if s.Status.Code == codes.Error {
			color, note = "#cf222e", note+", attempt "+attr(s, "rocketmq.delivery.attempt")+" failed"
		}
		at, took := s.StartTime.Sub(start).Seconds(), s.EndTime.Sub(s.StartTime).Seconds()
		x, width := 400+at*scale, max(took*scale, 4)
		b = fmt.Appendf(b, `<g transform="translate(0 %d)"><path d="M16 -20H864" stroke="#d1d9e0"/><text x="%d">%s</text><text x="210" fill="#59636e">%s</text>
<rect x="%.0f" y="-13" width="%.0f" height="16" fill="%s"/><text x="%.0f">%.2f ms at %.2f s</text></g>
`, 60+30*i, 16*level, s.Name, note, x, width, color, x+width+8, took*1000, at)
	}
	return append(b, "</svg>\n"...)
}
