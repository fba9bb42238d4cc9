package primitive_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/apache/rocketmq-client-go/v2/primitive"
)

// Mocks compare messages with reflect.DeepEqual, so it must not matter how a message has got its properties.
func TestMessagesWithTheSamePropertiesAreEqual(t *testing.T) {
	want := primitive.NewMessage("T", nil).WithTag("paid").WithKeys([]string{"k"})
	for name, build := range map[string]func(m *primitive.Message){
		"in another order": func(m *primitive.Message) { m.WithKeys([]string{"k"}).WithTag("paid") },
		"replaced":         func(m *primitive.Message) { m.WithTag("placed").WithKeys([]string{"k"}).WithTag("paid") },
		"as a map":         func(m *primitive.Message) { m.WithProperties(want.GetProperties()) },
		"encoded":          func(m *primitive.Message) { m.UnmarshalProperties([]byte("KEYS\x01k\x02TAGS\x01paid\x02")) },
		"after a removal": func(m *primitive.Message) {
			m.WithTag("paid").WithKeys([]string{"k"}).WithShardingKey("s")
			m.RemoveProperty(primitive.PropertyShardingKey)
		},
	} {
		t.Run(name, func(t *testing.T) {
			got := primitive.NewMessage("T", nil)
			build(got)
			require.Equal(t, want, got)
		})
	}
}
