package outboxhttp_test

import (
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq/sqlmq/outboxhttp"
)

// A web site that points its own name at the port must not reach the outbox.
func TestHostNames(t *testing.T) {
	s := httptest.NewServer(outboxhttp.Handler(nil, "shop.internal"))
	defer s.Close()
	const passed, refused = http.StatusNotFound, http.StatusMisdirectedRequest
	for host, want := range map[string]int{
		"localhost:6060": passed, "127.0.0.1": passed, "[::1]:80": passed, "SHOP.internal:6060": passed,
		"other.example": refused, "127.0.0.1.other.example:80": refused,
	} {
		r, err := http.NewRequestWithContext(t.Context(), http.MethodGet, s.URL+"/outbox/nothing", nil)
		require.NoError(t, err)
		r.Host = host
		resp, err := s.Client().Do(r)
		require.NoError(t, err)
		require.NoError(t, resp.Body.Close())
		require.Equal(t, want, resp.StatusCode, host)
	}
}
