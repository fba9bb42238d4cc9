package sqlserver

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
)

// poolerConfig gives each transaction the session that has been idle for longest, so that a client which
// relies on its session fails soon.
const poolerConfig = `[databases]
* = host=127.0.0.1 port=%s user=test
[pgbouncer]
listen_addr = 127.0.0.1
listen_port = %s
unix_socket_dir =
auth_type = any
pool_mode = transaction
server_round_robin = 1
max_client_conn = 500
server_idle_timeout = 2
server_login_retry = 1
ignore_startup_parameters = extra_float_digits
log_connections = 0
log_disconnections = 0
`

// StartPooler starts Debian's pgbouncer in transaction mode, for all databases of a PostgreSQL server.
func StartPooler(ctx context.Context, behind *Server) (_ *Server, err error) {
	s := &Server{kind: "pgbouncer", program: find("pgbouncer"), ready: "process up"}
	if s.program == "" {
		return nil, fmt.Errorf("%w: it needs Debian's package pgbouncer", ErrNotInstalled)
	}
	if err := s.reserve(); err != nil {
		return nil, err
	}
	s.args = []string{filepath.Join(s.dir, "pgbouncer.ini")}
	if err = os.WriteFile(s.args[0], fmt.Appendf(nil, poolerConfig, behind.port, s.port), 0o644); err == nil {
		err = s.Restart(ctx)
	}
	if err != nil {
		return nil, errors.Join(err, s.Close())
	}
	return s, nil
}
