package otelrmq

import (
	"reflect"
	"strings"

	"go.opentelemetry.io/otel/attribute"
	semconv "go.opentelemetry.io/otel/semconv/v1.44.0"
	"go.opentelemetry.io/otel/trace"

	"github.com/gorocketmq/rocketmq/internal/base/errtext"
)

// validText replaces invalid UTF-8. One such string makes an OTLP exporter drop its whole batch.
func validText(s string) string { return strings.ToValidUTF8(s, "?") }

func validTexts(list []string) []string {
	valid := make([]string, len(list))
	for i, s := range list {
		valid[i] = validText(s)
	}
	return valid
}

// errorText returns the text of an error as it may leave the process.
func errorText(err error) string { return validText(errtext.Redact(err.Error())) }

// recordError adds the same event as span.RecordError, which would export the error's full text.
func recordError(span trace.Span, err error, more ...attribute.KeyValue) {
	if !span.IsRecording() {
		return
	}
	t := reflect.TypeOf(err)
	name := t.String()
	if t.PkgPath() != "" {
		name = t.PkgPath() + "." + t.Name()
	}
	attrs := append(more, semconv.ExceptionType(name), semconv.ExceptionMessage(errorText(err)))
	span.AddEvent(semconv.ExceptionEventName, trace.WithAttributes(attrs...))
}
