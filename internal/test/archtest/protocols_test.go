package archtest

import (
	"go/ast"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// The consumers choose their protocol once. Elsewhere they go by pop.Traits, which name effects.
func TestOnlyTransportsNameAProtocol(t *testing.T) {
	files, err := load("../../..")
	require.NoError(t, err)
	namesProtocol := regexp.MustCompile(`(?i:grpc)|Remoting|Link`)
	allowed := 0
	for _, s := range files {
		if s.test || s.dir != "internal/sdk/pop" && s.dir != "internal/sdk/consume" {
			continue
		}
		mayName := strings.HasPrefix(s.path, "internal/sdk/pop/transport") || s.path == "internal/sdk/consume/protocol.go"
		for node := range ast.Preorder(s.file) {
			name, ok := node.(*ast.Ident)
			switch {
			case !ok || !namesProtocol.MatchString(name.Name):
			case mayName:
				allowed++
			default:
				t.Errorf("%s: %s names a protocol", s.at(name.Pos()), name.Name)
			}
		}
	}
	require.Positive(t, allowed, "have the packages moved?")
}
