package cermq_test

import (
	"encoding/json"
	"flag"
	"os"
	"testing"

	"github.com/cloudevents/sdk-go/v2/binding"
	bindingtest "github.com/cloudevents/sdk-go/v2/binding/test"
	"github.com/cloudevents/sdk-go/v2/binding/transformer"
	"github.com/cloudevents/sdk-go/v2/event"
	"github.com/cloudevents/sdk-go/v2/test"
	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	cermq "github.com/gorocketmq/rocketmq/contrib/cloudevents"
)

var update = flag.Bool("update", false, "rewrite testdata/go.json; then run testdata/Golden.java")

type sample struct {
	Mode       string            `json:"mode"`
	Event      string            `json:"event"`
	Body       string            `json:"body"`
	Properties map[string]string `json:"properties"`
}

func samples(t testing.TB, file string) (all []sample) {
	data, err := os.ReadFile("testdata/" + file)
	require.NoError(t, err)
	require.NoError(t, json.Unmarshal(data, &all))
	require.Len(t, all, 2*len(test.Events()))
	return all
}

func decode(t *testing.T, properties map[string]string, body []byte) event.Event {
	e, err := cermq.Decode(&rocketmq.MessageView{Properties: rocketmq.NewProperties(properties), Body: body})
	require.NoError(t, err)
	return e
}

func TestWritesWhatJavaHasRead(t *testing.T) {
	var got []sample
	for _, e := range test.Events() {
		e = test.ConvertEventExtensionsToString(t, e)
		for _, mode := range []binding.Encoding{binding.EncodingBinary, binding.EncodingStructured} {
			m, err := cermq.Encode(binding.WithPreferredEventEncoding(t.Context(), mode), "T", binding.ToMessage(&e))
			require.NoError(t, err)
			got = append(got, sample{mode.String(), string(test.MustJSON(t, e)), string(m.Body), m.Properties})
		}
	}
	if *update {
		data, err := json.MarshalIndent(got, "", "  ")
		require.NoError(t, err)
		require.NoError(t, os.WriteFile("testdata/go.json", data, 0o644))
	}
	for i, want := range samples(t, "go.json") {
		require.Equal(t, want.Properties, got[i].Properties)
		if want.Mode == "binary" {
			require.Equal(t, want.Body, got[i].Body)
		} else {
			require.JSONEq(t, want.Body, got[i].Body)
		}
	}
}

func TestReadsWhatJavaHasWritten(t *testing.T) {
	for _, s := range samples(t, "java.json") {
		require.JSONEq(t, s.Event, string(test.MustJSON(t, decode(t, s.Properties, []byte(s.Body)))))
	}
}

func TestEventsThatNeedStructuredMode(t *testing.T) {
	for name, change := range map[string]func(*event.Event){
		"zero byte":   func(e *event.Event) { _ = e.SetData("application/octet-stream", []byte{0}) },
		"nested":      func(e *event.Event) { _ = e.SetData(event.ApplicationCloudEventsJSON, []byte("{}")) },
		"empty":       func(e *event.Event) { e.SetExtension("note", "") },
		"contenttype": func(e *event.Event) { e.SetExtension("contenttype", "x") },
	} {
		t.Run(name, func(t *testing.T) {
			e := test.MinEvent()
			change(&e)
			_, err := cermq.Encode(t.Context(), "T", binding.ToMessage(&e))
			require.ErrorIs(t, err, rocketmq.ErrInvalidMessage)
			m, err := cermq.Encode(binding.WithForceStructured(t.Context()), "T", binding.ToMessage(&e))
			require.NoError(t, err)
			test.AssertEventEquals(t, e, decode(t, m.Properties, m.Body))
		})
	}
}

func TestJSONMustBeUTF8(t *testing.T) {
	const gbk = "{\"city\":\"\xba\xbc\xd6\xdd\"}"
	for contentType, refused := range map[string]bool{
		"application/json": true, "text/json; charset=UTF-8": true, "application/json; charset=GBK": false, "application/octet-stream": false,
	} {
		e := test.MinEvent()
		require.NoError(t, e.SetData(contentType, []byte(gbk)))
		_, encodeErr := cermq.Encode(t.Context(), "T", binding.ToMessage(&e))
		_, decodeErr := cermq.Decode(&rocketmq.MessageView{Body: []byte(gbk), Properties: rocketmq.NewProperties(map[string]string{
			"CE_specversion": "1.0", "CE_id": "1", "CE_source": "s", "CE_type": "t", "CE_contenttype": contentType,
		})})
		for _, err := range []error{encodeErr, decodeErr} {
			if refused {
				require.ErrorContains(t, err, "not UTF-8", contentType)
			} else {
				require.NoError(t, err, contentType)
			}
		}
	}
	_, err := cermq.Decode(&rocketmq.MessageView{
		Body:       []byte(`{"specversion":"1.0","id":"1","source":"s","type":"t","data":` + gbk + `}`),
		Properties: rocketmq.NewProperties(map[string]string{"CE_contenttype": event.ApplicationCloudEventsJSON}),
	})
	require.ErrorContains(t, err, "not UTF-8")
}

func TestTransformers(t *testing.T) {
	m, err := cermq.Encode(t.Context(), "T", bindingtest.MustCreateMockBinaryMessage(test.FullEvent()),
		transformer.DeleteExtension("exint"), transformer.AddExtension("added", 7))
	require.NoError(t, err)
	require.NotContains(t, m.Properties, "CE_exint")
	require.Equal(t, "7", m.Properties["CE_added"])
}

func TestPropertiesWithoutPrefix(t *testing.T) {
	e := decode(t, map[string]string{
		"CE_specversion": "1.0", "CE_id": "1", "CE_source": "/s", "CE_type": "t", "CE_both": "prefixed",
		"both": "bare", "java": "bare", "id": "2", "data": "x", "TAGS": "x", "a-b": "x",
	}, []byte{0})
	require.Equal(t, "1", e.ID())
	require.Equal(t, map[string]any{"both": "prefixed", "java": "bare"}, e.Extensions())
}

func FuzzDecode(f *testing.F) {
	for _, s := range samples(f, "go.json") {
		f.Add(string(rocketmq.NewProperties(s.Properties)), []byte(s.Body))
	}
	f.Fuzz(func(t *testing.T, properties string, body []byte) {
		if e, err := cermq.Decode(&rocketmq.MessageView{Properties: rocketmq.Properties(properties), Body: body}); err == nil {
			require.NotEmpty(t, e.ID())
		}
	})
}

func TestTraceContextOfTheMessageIsNotAnExtension(t *testing.T) {
	properties := map[string]string{
		"CE_specversion": "1.0", "CE_source": "/s", "CE_type": "t", "CE_id": "1",
		"traceparent": "hop", "tracestate": "a=1", "baggage": "b=2",
	}
	require.Empty(t, decode(t, properties, nil).Extensions())
	properties["CE_traceparent"] = "origin"
	require.Equal(t, map[string]any{"traceparent": "origin"}, decode(t, properties, nil).Extensions())
}

func TestPlainMessageIsNotAnEvent(t *testing.T) {
	_, err := cermq.Decode(&rocketmq.MessageView{Body: []byte("{}")})
	require.ErrorContains(t, err, "not a CloudEvent")
}
