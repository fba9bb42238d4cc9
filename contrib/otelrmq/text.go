package otelrmq

import (
	"errors"
	"strings"
	"unicode/utf8"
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

func validError(err error) error {
	if err == nil || utf8.ValidString(err.Error()) {
		return err
	}
	return errors.New(validText(err.Error()))
}
