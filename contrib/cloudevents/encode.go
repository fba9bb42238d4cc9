package cermq

import (
	"context"
	"fmt"
	"io"

	"github.com/cloudevents/sdk-go/v2/binding"
	"github.com/cloudevents/sdk-go/v2/binding/format"
	"github.com/cloudevents/sdk-go/v2/binding/spec"
	"github.com/cloudevents/sdk-go/v2/types"

	"github.com/gorocketmq/rocketmq"
)

// Encode returns a RocketMQ message for in, to which the caller may add a tag, keys or a
// delay. It does not finish in. Events (binding.ToMessage) are written in binary mode
// unless ctx comes from cloudevents.WithEncodingStructured.
//
// The error is [rocketmq.ErrInvalidMessage] if binary mode would change the event, or if its JSON is not UTF-8.
func Encode(ctx context.Context, topic string, in binding.Message, transformers ...binding.Transformer) (*rocketmq.Message, error) {
	w := &writer{Topic: topic, Body: []byte(noData), Properties: map[string]string{}}
	if _, err := binding.Write(ctx, in, w, w, transformers...); err != nil {
		return nil, fmt.Errorf("cermq: cannot encode the event: %w", err)
	}
	if err := checkUTF8(w.Properties[propContentType], w.Body); err != nil {
		return nil, fmt.Errorf("cermq: cannot encode the event: %w: %w", rocketmq.ErrInvalidMessage, err)
	}
	return (*rocketmq.Message)(w), nil
}

// writer is a binding.StructuredWriter and a binding.BinaryWriter.
type writer rocketmq.Message

func (w *writer) SetStructuredEvent(_ context.Context, f format.Format, r io.Reader) (err error) {
	w.Properties[propContentType] = f.MediaType()
	w.Body, err = io.ReadAll(r)
	return err
}

func (*writer) Start(context.Context) error { return nil }

func (w *writer) End(context.Context) error {
	if contentType := w.Properties[propContentType]; isStructured(contentType) {
		return needsStructured("data of type " + contentType)
	}
	for name, value := range w.Properties {
		if value == "" {
			return needsStructured("the empty value of " + name)
		}
	}
	return nil
}

func (w *writer) SetData(r io.Reader) error {
	data, err := io.ReadAll(r)
	if err != nil || len(data) == 0 {
		return err
	}
	if string(data) == noData {
		return needsStructured("data that is a single zero byte")
	}
	w.Body = data
	return nil
}

func (w *writer) SetAttribute(a spec.Attribute, value any) error {
	if a.Kind() == spec.DataContentType {
		return w.set(propContentType, value)
	}
	return w.set(prefix+a.Name(), value)
}

func (w *writer) SetExtension(name string, value any) error {
	if prefix+name == propContentType {
		return needsStructured("an extension named " + name)
	}
	return w.set(prefix+name, value)
}

func (w *writer) set(property string, value any) (err error) {
	if value == nil {
		delete(w.Properties, property)
		return nil
	}
	w.Properties[property], err = types.Format(value)
	return err
}

func needsStructured(what string) error {
	return fmt.Errorf("%w: binary mode cannot carry %s; use cloudevents.WithEncodingStructured", rocketmq.ErrInvalidMessage, what)
}
