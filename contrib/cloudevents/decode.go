package cermq

import (
	"fmt"
	"mime"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/cloudevents/sdk-go/v2/binding/format"
	"github.com/cloudevents/sdk-go/v2/binding/spec"
	"github.com/cloudevents/sdk-go/v2/event"

	"github.com/gorocketmq/rocketmq"
)

// Decode returns the event in m, in either mode. It fails if m is not a valid event, or has JSON that is not UTF-8.
// Extensions that were sent in binary mode are strings.
func Decode(m *rocketmq.MessageView) (e event.Event, err error) {
	if contentType := m.Properties.Get(propContentType); isStructured(contentType) {
		err = decodeStructured(contentType, m.Body, &e)
	} else {
		err = decodeBinary(m, &e)
	}
	if err == nil {
		err = e.Validate()
	}
	if err == nil {
		err = checkUTF8(m.Properties.Get(propContentType), m.Body)
	}
	if err != nil {
		return event.Event{}, fmt.Errorf("cermq: malformed event: %w", err)
	}
	return e, nil
}

// checkUTF8 rejects a JSON body that is not UTF-8, whose text Event.DataAs would turn into U+FFFD without an error.
// If the type names another charset, the handler can convert the data.
func checkUTF8(contentType string, body []byte) error {
	mediaType, params, _ := mime.ParseMediaType(contentType) // A malformed type is not JSON.
	isJSON := strings.HasSuffix(mediaType, "/json") || strings.HasSuffix(mediaType, "+json")
	meansUTF8 := params["charset"] == "" || strings.EqualFold(params["charset"], "utf-8") || isStructured(contentType)
	if isJSON && meansUTF8 && !utf8.Valid(body) {
		return fmt.Errorf("the body of type %s is not UTF-8", mediaType)
	}
	return nil
}

func isStructured(contentType string) bool {
	return format.IsFormat(strings.ToLower(contentType)) || format.Lookup(contentType) != nil
}

func decodeStructured(contentType string, body []byte, e *event.Event) error {
	f := format.Lookup(contentType)
	if f == nil {
		return fmt.Errorf("unknown format %q; register it with format.Add", contentType)
	}
	return f.Unmarshal(body, e)
}

func decodeBinary(m *rocketmq.MessageView, e *event.Event) error {
	number := m.Properties.Get(propSpecVersion)
	if number == "" {
		return fmt.Errorf("the message is not a CloudEvent: it has no property %s", propSpecVersion)
	}
	version := spec.VS.Version(number)
	if version == nil {
		return fmt.Errorf("property %s is %q, not 1.0 or 0.3", propSpecVersion, number)
	}
	e.Context = version.NewContext()
	for property, value := range m.Properties.All() {
		var err error
		switch name, prefixed := strings.CutPrefix(property, prefix); {
		case property == propContentType:
			err = e.Context.SetDataContentType(value)
		case prefixed:
			err = version.SetAttribute(e.Context, name, value)
		case isBareExtension(name) && e.Context.GetExtensions()[name] == nil:
			err = e.Context.SetExtension(name, value)
		}
		if err != nil {
			return fmt.Errorf("property %s: %w", property, err)
		}
	}
	if string(m.Body) != noData {
		e.DataEncoded = slices.Clone(m.Body)
	}
	return nil
}

// isBareExtension reports whether a property without the prefix counts as an extension.
// The Java binding writes extensions that way, although it reads only those with the prefix.
func isBareExtension(name string) bool {
	switch name {
	case "", "data", "contenttype", "datacontentencoding":
		return false
	case "traceparent", "tracestate", "baggage": // added by instrumentation, for one hop only
		return false
	}
	return strings.Trim(name, "abcdefghijklmnopqrstuvwxyz0123456789") == "" &&
		spec.V1.Attribute(name) == nil && spec.V03.Attribute(name) == nil
}
