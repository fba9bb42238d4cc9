package wire

import (
	"reflect"
	"slices"
	"strings"
)

// taggedField is a struct field with a tag of the form "name,option,option".
type taggedField struct {
	name    string // on the wire
	options []string
	value   reflect.Value
}

// taggedFields returns the fields of the struct v in the order of their declaration. Each must
// have a tag with the given key.
func taggedFields(v reflect.Value, key string) []taggedField {
	fields := make([]taggedField, v.NumField())
	for i := range fields {
		field := v.Type().Field(i)
		name, options, found := strings.Cut(field.Tag.Get(key), ",")
		if name == "" {
			panic("wire: " + v.Type().Name() + "." + field.Name + " lacks the tag " + key)
		}
		fields[i] = taggedField{name: name, value: v.Field(i)}
		if found {
			fields[i].options = strings.Split(options, ",")
		}
	}
	return fields
}

func (f taggedField) has(option string) bool { return slices.Contains(f.options, option) }

func (f taggedField) omitted() bool { return f.has("omitzero") && f.value.IsZero() }
