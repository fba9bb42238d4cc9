package archtest

import (
	"fmt"
	"path"
	"slices"
	"strings"
)

// A side says which of the module's packages a package may import.
type side int

const (
	unplaced    side = iota
	base             // knows nothing of RocketMQ
	protocol         // used by both sides; imports neither
	belowRoot        // client side, imported by the root package
	sdk              // client side: the root package and those that may import it
	server           // never imports the client side, nor the other way round
	bothSides        // joins a client to a server
	testSupport      // only tests import it
)

// sides places each directory, with everything below it. The longest match counts. "" is the root
// package alone.
var sides = map[string]side{
	"": sdk, "producer": sdk, "consumer": sdk, "txn": sdk, "admin": sdk, "selector": sdk, "rebalance": sdk, "sqlmq": sdk, "grpcmq": sdk, "event": sdk, "topology": sdk,
	"internal/sdk": sdk, "internal/console": sdk, "internal/doctor": sdk, "internal/grpc/proxy": sdk, "internal/explore": sdk,
	"internal/client": belowRoot, "internal/grpc/link": belowRoot,
	"internal/broker": server, "internal/namesrv": server, "internal/server": server,
	"internal/wire": protocol, "internal/release": protocol, "internal/remoting": protocol, "internal/filter": protocol, "internal/alloc": protocol,
	"internal/compress": protocol, "internal/grpc/frames": protocol, "internal/grpc/pb": protocol,
	"internal/base":         base,
	"internal/grpc/gateway": bothSides, "testbroker": bothSides, "cmd": bothSides, "examples": bothSides,
	"internal/test": testSupport, "interop": testSupport, "docs": testSupport,
}

func sideOf(dir string) side {
	for ; dir != "."; dir = path.Dir(dir) {
		if s, ok := sides[dir]; ok {
			return s
		}
	}
	return unplaced
}

func (s side) client() bool { return s == sdk || s == belowRoot }

// Roles share machinery through internal/sdk, not through each other. The exception is txn: a
// transaction is a send with all options of a producer.
var roles = []string{"producer", "consumer", "txn", "admin"}

// onlyIn says which packages may import a dependency in files that are not
// tests. An empty list means tests only.
var onlyIn = map[string][]string{
	"github.com/panjf2000/ants":            {"internal/sdk/pool"},
	"github.com/cenkalti/backoff":          {"internal/base/retry"},
	"github.com/edsrzf/mmap-go":            {"internal/server/mfile"},
	"github.com/stretchr/testify":          {},
	"go.uber.org/mock":                     {},
	"go.uber.org/goleak":                   {"internal/test/leak"},
	"pgregory.net/rapid":                   {},
	"golang.org/x/sync/errgroup":           {"examples", "cmd"},
	"github.com/urfave/cli":                {"cmd/rmq"},
	"go.yaml.in/yaml":                      {"internal/server/plainyaml"},
	"golang.org/x/text":                    {"internal/base/textfile"},
	"golang.org/x/term":                    {"examples", "cmd"},
	"connectrpc.com/connect":               {"internal/grpc/proxy", "internal/grpc/link", "internal/test/grpctest"},
	"testing":                              {"internal/test", "interop", "internal/explore", "testbroker"},
	"log":                                  {"examples", "cmd"},
	"flag":                                 {"examples", "cmd", "internal/explore"},
	"github.com/apache/rocketmq-client-go": {},
}

// dispatcherImports are the packages of the module that the dispatcher may import. It must not know
// where messages come from, so that a new source needs no change there.
var dispatcherImports = []string{"", "internal/base", "internal/client/bridge", "internal/compress", "internal/sdk/cache", "internal/sdk/pool", "internal/sdk/retrypolicy"}

// ownerImports are the packages of the module that the owners of offsets and leases may import. They must not know the
// consumers, so that the compiler keeps their state from those.
var ownerImports = []string{"", "internal/base", "internal/client", "internal/release", "internal/remoting", "internal/wire"}

// within reports whether a package is one of the list or below one.
func within(dir string, list []string) bool {
	return slices.ContainsFunc(list, func(p string) bool {
		return dir == p || p != "" && strings.HasPrefix(dir, p+"/")
	})
}

// covers reports whether an import path is the module or package named by
// prefix, in any major version.
func covers(prefix, imported string) bool {
	return imported == prefix || strings.HasPrefix(imported, prefix+"/") && prefix != "testing" && prefix != "log" && prefix != "flag"
}

// checkImports judges the imports of one file. Tests may see both sides, the
// layers above them, and every dependency of the module.
func checkImports(s *source) (out []violation) {
	from := sideOf(s.dir)
	if from == unplaced {
		return []violation{{"every directory has a side", s.path, "is in a directory that the table of sides lacks"}}
	}
	if s.test {
		return nil
	}
	bad := func(rule, imported string) {
		out = append(out, violation{rule, s.path, "imports " + imported})
	}
	for _, imported := range s.imports {
		dir, own := strings.CutPrefix(imported, "./")
		if imported == "." {
			dir, own = "", true
		}
		if !own {
			for prefix, allowed := range onlyIn {
				if covers(prefix, imported) && !within(s.dir, allowed) {
					bad(fmt.Sprintf("only %v may import %s", allowed, prefix), imported)
				}
			}
			if first, _, _ := strings.Cut(imported, "/"); strings.Contains(first, ".") && within(s.dir, []string{"internal/wire"}) {
				bad("internal/wire imports the standard library only", imported)
			}
			continue
		}
		if within(s.dir, []string{"internal/wire"}) && !within(dir, []string{"internal/wire"}) {
			bad("internal/wire imports the standard library only", imported)
		}
		if s.dir == "internal/sdk/dispatch" && !within(dir, dispatcherImports) {
			bad("the dispatcher knows neither sources nor the wire", imported)
		}
		if within(s.dir, []string{"internal/sdk/offset", "internal/sdk/lease"}) && !within(dir, ownerImports) {
			bad("offsets and leases know no consumer", imported)
		}
		to := sideOf(dir)
		if from == belowRoot && to == sdk {
			bad("internal/client and below never import the root package", imported)
		}
		if from.client() && to == server || from == server && to.client() {
			bad("client side and server side never import each other", imported)
		}
		if from == protocol && to != protocol && to != base {
			bad("what both sides share imports neither", imported)
		}
		if from == base && to != base {
			bad("internal/base knows nothing of RocketMQ", imported)
		}
		if within(dir, []string{"internal/grpc/gateway"}) && from != bothSides && from != testSupport {
			bad("neither side imports what joins them", imported)
		}
		if within(dir, []string{"testbroker"}) && !within(s.dir, []string{"testbroker", "cmd", "examples", "internal/test/knob"}) {
			bad("only tests, commands and examples import testbroker", imported)
		}
		common := within(dir, []string{"examples/internal", "cmd/internal"}) && role(s.dir) == role(dir)
		if within(dir, []string{"cmd", "examples", "interop", "internal/test/archtest"}) && !common {
			bad("nothing imports programs and test suites", imported)
		}
		if within(s.dir, roles) && within(dir, roles) && role(s.dir) != role(dir) && !(role(s.dir) == "txn" && role(dir) == "producer") {
			bad("roles never import each other, except txn the producer", imported)
		}
		if to == testSupport && from != testSupport {
			bad("test support is for tests", imported)
		}
	}
	return out
}

func role(dir string) string {
	first, _, _ := strings.Cut(dir, "/")
	return first
}
