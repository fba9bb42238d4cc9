package wire

import (
	"reflect"
	"slices"
	"strconv"
	"strings"
)

// Bodies of rare requests are described by tags, because encoding/json cannot read Apache's keys.
// Reflection is too slow for frequent requests. The tag is `body:"name"`, with these options:
//
//	omitzero  the zero value is not written
//	or=NAME   the member is also read under this name
//	append    a repeated member extends the slice instead of replacing it
//	nonempty  the bool says whether an object has members; it is always written as {}
//
// Map keys are strings or queues. Pointers are only written, and need omitzero. An unsupported
// type is a bug in this package, and panics.

// appendBody appends the struct that body points to.
func appendBody(dst []byte, body any) []byte {
	w := jsonWriter{b: dst}
	w.structValue(reflect.ValueOf(body).Elem())
	return w.b
}

func (w *jsonWriter) value(v reflect.Value) {
	switch x := v.Interface().(type) {
	case string:
		w.quote(x)
	case bool:
		w.b = strconv.AppendBool(w.b, x)
	case int32, int64:
		w.number(v.Int())
	case float64:
		w.b = appendDouble(w.b, x)
	case MessageQueue:
		w.queue(x)
	case Subscription:
		w.subscription(&x)
	default:
		w.composite(v)
	}
}

func (w *jsonWriter) composite(v reflect.Value) {
	switch v.Kind() {
	case reflect.Pointer:
		w.value(v.Elem())
	case reflect.Slice:
		w.open('[')
		for i := range v.Len() {
			w.sep()
			w.value(v.Index(i))
		}
		w.close(']')
	case reflect.Map:
		w.open('{')
		keys := v.MapKeys()
		slices.SortFunc(keys, compareKeys)
		for _, key := range keys {
			w.sep()
			w.value(key)
			w.b = append(w.b, ':')
			w.value(v.MapIndex(key))
		}
		w.close('}')
	default:
		w.structValue(v)
	}
}

func compareKeys(a, b reflect.Value) int {
	if a.Kind() == reflect.String {
		return strings.Compare(a.String(), b.String())
	}
	return a.Interface().(MessageQueue).Compare(b.Interface().(MessageQueue))
}

// structValue writes the members in the order of their names, like fastjson.
func (w *jsonWriter) structValue(v reflect.Value) {
	fields := taggedFields(v, "body")
	slices.SortFunc(fields, func(a, b taggedField) int { return strings.Compare(a.name, b.name) })
	w.open('{')
	for _, f := range fields {
		if f.has("nonempty") {
			w.empty(f.name)
		} else if !f.omitted() {
			w.key(f.name)
			w.value(f.value)
		}
	}
	w.close('}')
}

// decodeBody reads the body of a response, so maxRequestElements does not apply. what describes
// the body in errors.
func decodeBody[T any](b []byte, what string) (T, error) {
	r := jsonReader{b: b}
	var body T
	r.value(reflect.ValueOf(&body).Elem())
	return body, r.finish(what)
}

func (r *jsonReader) value(v reflect.Value) {
	switch p := v.Addr().Interface().(type) {
	case *string:
		*p = r.text()
	case *bool:
		*p = r.bool()
	case *int32:
		*p = r.int32()
	case *int64:
		*p = r.int64()
	case *float64:
		*p = r.float()
	case *map[string]string:
		*p = r.textMap()
	case *MessageQueue:
		*p = r.queue()
	case *Subscription:
		*p = r.subscription()
	default:
		r.composite(v)
	}
}

// composite adds to a slice or map, and replaces a struct.
func (r *jsonReader) composite(v reflect.Value) {
	switch v.Kind() {
	case reflect.Slice:
		r.array(func() { v.Set(reflect.Append(v, r.element(v))) })
	case reflect.Map:
		if v.IsNil() {
			v.Set(reflect.MakeMap(v.Type()))
		}
		r.object(func(k jsonKey) {
			if v.Type().Key().Kind() == reflect.String {
				v.SetMapIndex(reflect.ValueOf(string(k.text)), r.element(v))
			} else if q, ok := k.queue(r); ok {
				v.SetMapIndex(reflect.ValueOf(q), r.element(v))
			}
		})
	default:
		r.structValue(v)
	}
}

// element reads a new element for a slice or map.
func (r *jsonReader) element(container reflect.Value) reflect.Value {
	v := reflect.New(container.Type().Elem()).Elem()
	r.value(v)
	return v
}

// structValue reads a struct. An absent map is empty, so that callers can add to it; only a map
// of strings is nil, as from textMap.
func (r *jsonReader) structValue(v reflect.Value) {
	v.SetZero()
	fields := taggedFields(v, "body")
	for _, f := range fields {
		if t := f.value.Type(); t.Kind() == reflect.Map && t.Elem().Kind() != reflect.String {
			f.value.Set(reflect.MakeMap(t))
		}
	}
	r.object(func(k jsonKey) {
		alias := "or=" + string(k.text)
		for _, f := range fields {
			if f.name == string(k.text) || f.has(alias) {
				r.field(f)
				return
			}
		}
	})
}

func (r *jsonReader) field(f taggedField) {
	if f.has("nonempty") {
		r.object(func(jsonKey) { f.value.SetBool(true) })
		return
	}
	if f.value.Kind() == reflect.Slice && !f.has("append") {
		f.value.SetZero()
	}
	r.value(f.value)
}
