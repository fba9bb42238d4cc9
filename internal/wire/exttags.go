package wire

import "reflect"

// Headers of rare requests can be described by tags. The tag is `ext:"name"`, with these options:
//
//	optional  the field may be absent; a bool always may
//	omitzero  likewise, and the zero value is not written

// encodeExt writes the fields of the struct that header points to.
func encodeExt(e *Encoder, header any) {
	for _, f := range taggedFields(reflect.ValueOf(header).Elem(), "ext") {
		if f.omitted() {
			continue
		}
		switch f.value.Kind() {
		case reflect.String:
			e.Text(f.name, f.value.String())
		case reflect.Bool:
			e.Bool(f.name, f.value.Bool())
		default:
			e.Int(f.name, f.value.Int())
		}
	}
}

// decodeExt sets all fields of the struct that header points to, and returns the first error.
func decodeExt(frame *Frame, header any) error {
	r := fieldReader{f: frame}
	for _, f := range taggedFields(reflect.ValueOf(header).Elem(), "ext") {
		optional := f.has("optional") || f.has("omitzero")
		switch kind := f.value.Kind(); {
		case optional && !r.has(f.name):
			f.value.SetZero()
		case kind == reflect.String:
			f.value.SetString(r.text(f.name))
		case kind == reflect.Bool:
			f.value.SetBool(frame.Bool(f.name))
		case kind == reflect.Int32:
			f.value.SetInt(int64(r.int32(f.name)))
		default:
			f.value.SetInt(r.int64(f.name))
		}
	}
	return r.err
}
