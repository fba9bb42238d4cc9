package environment_test

import (
	"crypto/tls"
	"crypto/x509"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq/internal/client/environment"
)

func TestUnsetVariablesKeepTheSettingsOfTheProgram(t *testing.T) {
	variables := map[string]string{"RMQ_TLS": "true", "RMQ_TLS_INSECURE": "false"}
	env, err := environment.Read(func(name string) string { return variables[name] })
	require.NoError(t, err)
	base := &tls.Config{RootCAs: x509.NewCertPool(), InsecureSkipVerify: true}
	got, err := env.TLSConfig(base)
	require.NoError(t, err)
	require.Same(t, base.RootCAs, got.RootCAs)
	require.False(t, got.InsecureSkipVerify)
	require.True(t, base.InsecureSkipVerify)
}
