// Package sqlserver starts throwaway PostgreSQL and MariaDB servers from Debian's packages
// postgresql and mariadb-server. They keep their data in a temporary directory and listen on a free
// loopback port. The package imports no driver, and needs Linux.
//
// If the environment variable MYSQLD has the path of MySQL's server, that runs in place of MariaDB.
package sqlserver

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"syscall"
	"time"

	"github.com/gorocketmq/rocketmq/internal/test/freeport"
	"github.com/gorocketmq/rocketmq/internal/test/proc"
)

// Kind is a database server.
type Kind string

// The servers.
const (
	PostgreSQL Kind = "postgresql"
	MariaDB    Kind = "mariadb"
)

// ErrNotInstalled is the error of [Start] if the server's programs are missing. Skip the test
// then, unless [Required] is true.
var ErrNotInstalled = errors.New("the database server is not installed")

// Required reports whether a missing server must fail a test, as it does in CI.
func Required() bool { return os.Getenv("REQUIRE_DATABASES") != "" }

// Server is a database server. Its methods must not be called concurrently, except [Server.DSN].
type Server struct {
	kind      Kind
	dir, port string
	program   string
	args      []string
	ready     string // what it logs when it accepts connections

	releasePort func()

	process *proc.Process // nil while it is down
}

// Start creates a database and starts its server, which flushes commits as it does by default.
func Start(ctx context.Context, kind Kind) (_ *Server, err error) {
	s := &Server{kind: kind}
	setup, server, pkg := "initdb", "postgres", "postgresql"
	mysqld := os.Getenv("MYSQLD")
	if kind == MariaDB && mysqld != "" {
		setup, server, pkg = mysqld, mysqld, "mariadb-server, or the program that MYSQLD names"
	} else if kind == MariaDB {
		setup, server, pkg = "mariadb-install-db", "mariadbd", "mariadb-server"
	} else if kind != PostgreSQL {
		return nil, fmt.Errorf("unknown kind of server %q", kind)
	}
	if setup, s.program = find(setup), find(server); setup == "" || s.program == "" || !supported {
		return nil, fmt.Errorf("%w: it needs Linux and Debian's package %s", ErrNotInstalled, pkg)
	}
	if err := s.reserve(); err != nil {
		return nil, err
	}
	defer func() {
		if err != nil {
			err = errors.Join(err, s.Close())
		}
	}()
	data := filepath.Join(s.dir, "data")
	setupArgs := []string{"-D", data, "-U", "test", "-A", "trust", "-E", "UTF8", "--locale=C", "--no-sync"}
	s.args = []string{"-D", data, "-h", "127.0.0.1", "-p", s.port, "-k", "", "-c", "max_connections=200"}
	s.ready = "ready to accept connections"
	if kind == MariaDB {
		common := func(more ...string) []string {
			return append([]string{"--no-defaults", "--datadir=" + data, "--tmpdir=" + s.dir, "--loose-innodb-log-file-size=32M"}, more...)
		}
		setupArgs = common("--auth-root-authentication-method=normal", "--skip-name-resolve")
		s.args = common("--bind-address=127.0.0.1", "--port="+s.port, "--socket="+filepath.Join(s.dir, "socket"), "--skip-name-resolve",
			"--max-connections=200", "--character-set-server=utf8mb4")
		s.ready = "ready for connections"
		if mysqld != "" {
			initFile := filepath.Join(s.dir, "init.sql")
			if err := os.WriteFile(initFile, []byte("CREATE DATABASE test;\nCREATE USER root@'127.0.0.1';\nGRANT ALL ON *.* TO root@'127.0.0.1' WITH GRANT OPTION;\n"), 0o644); err != nil {
				return nil, err
			}
			setupArgs, s.args = common("--initialize-insecure", "--init-file="+initFile), append(s.args, "--mysqlx=OFF")
		}
	}
	cmd := exec.CommandContext(ctx, setup, setupArgs...)
	if err := confine(cmd, s.dir); err != nil {
		return nil, err
	}
	if out, err := cmd.CombinedOutput(); err != nil {
		return nil, fmt.Errorf("%s: %w\n%s", setup, err, out)
	}
	if err := s.Restart(ctx); err != nil {
		return nil, err
	}
	return s, nil
}

func find(program string) string {
	found, _ := filepath.Glob("/usr/lib/postgresql/*/bin/" + program)
	if len(found) > 0 {
		return found[len(found)-1]
	}
	for _, name := range []string{program, "/usr/sbin/" + program} {
		if path, err := exec.LookPath(name); err == nil {
			return path
		}
	}
	return ""
}

// reserve gives the server a directory and a port, which it keeps until [Server.Close].
func (s *Server) reserve() error {
	port, release, err := freeport.Reserve()
	if err != nil {
		return err
	}
	s.dir, err = os.MkdirTemp("", string(s.kind))
	if err != nil {
		release()
		return err
	}
	s.port, s.releasePort = strconv.Itoa(port), release
	return nil
}

// DSN returns the data source name of an empty database: a URL for pgx and lib/pq, or the form of
// go-sql-driver/mysql. Its user may do everything. It stays the same across restarts.
func (s *Server) DSN() string {
	if s.kind == MariaDB {
		return "root@tcp(127.0.0.1:" + s.port + ")/test"
	}
	return "postgres://test@127.0.0.1:" + s.port + "/postgres?sslmode=disable"
}

// Kill ends all processes of the server with SIGKILL, and waits for that. The data stays.
func (s *Server) Kill() {
	if s.process == nil {
		return
	}
	killChildren(s.process)
	s.process.Kill()
	s.process = nil
}

// Restart kills the server if it is up, starts it with the same data and port, and waits until it
// accepts connections, at most for a minute.
func (s *Server) Restart(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	// A start fails while killed processes still have the shared memory or the port.
	for attempt := 1; ; attempt++ {
		s.Kill()
		err := s.launch(ctx)
		if err == nil || attempt == 20 || ctx.Err() != nil {
			return err
		}
		select {
		case <-time.After(100 * time.Millisecond):
		case <-ctx.Done():
		}
	}
}

func (s *Server) launch(ctx context.Context) (err error) {
	cmd := exec.Command(s.program, s.args...)
	if err := confine(cmd, s.dir); err != nil {
		return err
	}
	s.process, err = proc.StartLogged(cmd, filepath.Join(s.dir, "log"))
	if err != nil {
		return err
	}
	if _, err = s.process.Await(ctx, s.ready); err == nil && s.process.Ended() {
		err = fmt.Errorf("it has ended at once: %v", s.process.Wait())
	}
	if err != nil {
		return fmt.Errorf("%s has not started: %w\n%s", s.kind, err, s.process.Output())
	}
	return nil
}

// Close stops the server and removes its data.
func (s *Server) Close() error {
	// SIGKILL would leave PostgreSQL's shared memory behind.
	if s.kind == PostgreSQL && s.process != nil && s.process.Signal(syscall.SIGQUIT) == nil {
		select {
		case <-s.process.Done():
		case <-time.After(10 * time.Second):
		}
	}
	s.Kill()
	s.releasePort()
	return os.RemoveAll(s.dir)
}
