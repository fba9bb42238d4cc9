package textfile

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestReadPEMTellsCommentsFromDamage(t *testing.T) {
	const block = "-----BEGIN CERTIFICATE-----\nMAA=\n-----END CERTIFICATE-----\n"
	path := filepath.Join(t.TempDir(), "ca.pem")
	readWithPrefix := func(prefix string) error {
		second := prefix + strings.ReplaceAll(block, "\n", "\n"+prefix)
		require.NoError(t, os.WriteFile(path, []byte(block+second), 0o600))
		_, err := ReadPEM(path)
		return err
	}
	require.NoError(t, readWithPrefix(""))
	require.NoError(t, readWithPrefix("# "))
	require.ErrorContains(t, readWithPrefix("  "), "is indented")
}
