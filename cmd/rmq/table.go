package main

import (
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/gorocketmq/rocketmq/internal/base/timetext"
)

const timeLayout = "2006-01-02 15:04:05.000"

// formatText formats a slice of structs as a table. It formats a struct with one line for
// each field that has a value, followed by the tables in it. Only fields with the tag
// "text" are shown, which is their title.
func formatText(v any) string {
	var b strings.Builder
	w := newTabWriter(&b)
	if value := reflect.ValueOf(v); isTable(value.Type()) {
		writeTable(w, value)
	} else {
		writeFields(w, value)
	}
	_ = w.Flush() // a Builder does not fail
	return strings.TrimPrefix(b.String(), "\n")
}

func newTabWriter(w io.Writer) *tabwriter.Writer { return tabwriter.NewWriter(w, 0, 0, 2, ' ', 0) }

func isTable(t reflect.Type) bool {
	return t.Kind() == reflect.Slice && t.Elem().Kind() == reflect.Struct
}

func shownFields(t reflect.Type) []reflect.StructField {
	return slices.DeleteFunc(reflect.VisibleFields(t), func(f reflect.StructField) bool { return f.Tag.Get("text") == "" })
}

func writeTable(w io.Writer, table reflect.Value) {
	fields := shownFields(table.Type().Elem())
	line := func(text func(reflect.StructField) string) { fmt.Fprintln(w, strings.Join(rows(fields, text), "\t")) }
	line(func(f reflect.StructField) string { return strings.ToUpper(f.Tag.Get("text")) })
	for _, row := range table.Seq2() {
		line(func(f reflect.StructField) string { return cmp.Or(cell(row.FieldByIndex(f.Index)), "-") })
	}
}

func writeFields(w io.Writer, v reflect.Value) {
	for _, f := range shownFields(v.Type()) {
		value := v.FieldByIndex(f.Index)
		if !isTable(f.Type) {
			if text := cell(value); text != "" {
				fmt.Fprintf(w, "%s:\t%s\n", f.Tag.Get("text"), text)
			}
		} else if value.Len() > 0 {
			fmt.Fprintln(w)
			writeTable(w, value)
		}
	}
}

func cell(v reflect.Value) string {
	if v = reflect.Indirect(v); !v.IsValid() {
		return ""
	}
	switch v := v.Interface().(type) {
	case bool:
		if v {
			return "yes"
		}
		return "no"
	case float64:
		return strconv.FormatFloat(v, 'f', 1, 64)
	case time.Time:
		if v.IsZero() {
			return ""
		}
		return v.Local().Format(timeLayout)
	default:
		return escape(fmt.Sprint(v))
	}
}

// millis is a duration that is a number of milliseconds in JSON.
type millis time.Duration

func (m millis) MarshalJSON() ([]byte, error) {
	return json.Marshal(float64(time.Duration(m).Microseconds()) / 1000)
}

func (m millis) String() string {
	if m == 0 {
		return ""
	}
	return timetext.Short(time.Duration(m))
}

// words is a list in one cell. It is never null in JSON.
type words []string

func (w words) MarshalJSON() ([]byte, error) { return json.Marshal(append([]string{}, w...)) }

func (w words) String() string { return strings.Join(w, ",") }

// pairs is a map in one cell. It is never null in JSON.
type pairs map[string]string

func (p pairs) MarshalJSON() ([]byte, error) {
	if p == nil {
		return []byte("{}"), nil
	}
	return json.Marshal(map[string]string(p))
}

func (p pairs) String() string {
	return strings.Join(rows(slices.Sorted(maps.Keys(p)), func(k string) string { return k + "=" + p[k] }), " ")
}
