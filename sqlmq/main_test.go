package sqlmq

import (
	"testing"

	"github.com/gorocketmq/rocketmq/internal/test/leak"
)

// The tests that need a database are in the module internal/test/sqlmqtest.
func TestMain(m *testing.M) { leak.Main(m) }
