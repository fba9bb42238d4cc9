//go:build interop

package interop

import (
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq/admin"
	"github.com/gorocketmq/rocketmq/internal/test/apache"
)

// A grpcLanguage is an official gRPC client, and a column of the matrix in docs/broker/GRPC.md.
type grpcLanguage struct {
	name, version string
	// command builds the driver and returns its command. TLS must trust the certificate in caFile.
	command func(t *testing.T, caFile string) *exec.Cmd
	// lacks names the features for which the client has no API.
	lacks []string
}

var grpcLanguages = []grpcLanguage{grpcJava, grpcPython, grpcNode, grpcRust}

var grpcJava = grpcLanguage{name: "Java", version: apache.GRPCClientVersion, command: func(t *testing.T, _ string) *exec.Cmd {
	dir, jars := newDir(t, "grpc-java"), grpcJars(t)
	out, err := output(t, patience, exec.Command("javac", "-J-XX:TieredStopAtLevel=1", "-proc:none", "-cp", jars, "-d", dir, "grpc/java/Driver.java"))
	require.NoError(t, err, out)
	return apache.Java(dir, jars+string(os.PathListSeparator)+dir, toolFlags, "Driver")
}}

func grpcJars(t *testing.T) string { return jars(t, apache.GRPCClient()...) }

// A grpcFeature is a scenario, and a row of the matrix.
type grpcFeature struct {
	name string
	run  func(*scenario)
}

var grpcFeatures = []grpcFeature{
	{"Normal messages", (*scenario).normal},
	{"FIFO messages", (*scenario).fifo},
	{"Delayed messages", (*scenario).delayed},
	{"Recall", (*scenario).recall},
	{"Transactions", (*scenario).transactions},
	{"Transaction checks", (*scenario).checks},
	{"Priority messages", (*scenario).priority},
	{"Simple consumer", (*scenario).simple},
	{"Changed invisible time", (*scenario).changedInvisible},
	{"Push consumer", (*scenario).push},
	{"Retries and dead letters", (*scenario).retries},
	{"FIFO retries and dead letters", (*scenario).fifoRetries},
	{"To and from this SDK", (*scenario).withSDK},
	{"To and from Java 4.9", (*scenario).withOldJava},
	{"Mapped port", (*scenario).mappedPort},
	{"TLS", (*scenario).tls},
	{"Credentials", (*scenario).credentials},
}

// TestGRPC runs every scenario with every official gRPC client against rmqbroker.
func TestGRPC(t *testing.T) {
	target := startGRPC(t)
	var cells sync.Map // by language and feature
	var languages sync.WaitGroup
	for _, l := range grpcLanguages {
		languages.Go(func() {
			t.Run(l.name, func(t *testing.T) { target.run(t, l, &cells) })
		})
	}
	languages.Wait()

	matrix := grpcMatrix(&cells)
	fmt.Print(matrix)
	if t.Failed() || strings.Contains(flag.Lookup("test.run").Value.String(), "/") {
		return
	}
	page, err := os.ReadFile(filepath.Join("..", "docs", "broker", "GRPC.md"))
	require.NoError(t, err)
	if !strings.Contains(string(page), "\n\n"+matrix+"\n") {
		t.Error("docs/broker/GRPC.md has another matrix of gRPC clients; replace it with the printed one")
	}
}

// grpcAtApache runs the scenarios of the Java client through "rmq proxy" in front of Apache's broker.
func grpcAtApache(t *testing.T, c *cluster) {
	startProxy(t, c).run(t, grpcJava, new(sync.Map))
	if !t.Failed() {
		pairing("java grpc "+grpcJava.version, "rmq proxy -> "+c.name, "scenarios as expected")
	}
}

// grpcAtSecuredApache is like grpcAtApache, for the scenario that needs access control.
func grpcAtSecuredApache(t *testing.T, c *cluster) {
	operator := admin.New(c.clientAs(t, "operator", "operator-secret"))
	conf, err := operator.BrokerConfig(t.Context(), c.broker)
	require.NoError(t, err)
	require.Equal(t, "true", conf["authorizationEnabled"], "only then the proxy checks who gets transaction checks")
	require.NoError(t, operator.CreateUser(t.Context(), admin.User{Name: "shop"}, "shop-secret"))
	for _, resource := range []string{"Topic:GrpcChecks", "Group:GrpcChecks"} {
		require.NoError(t, operator.Grant(t.Context(), admin.Permission{User: "shop", Resource: resource, Actions: []admin.Action{admin.ActionAll}}))
	}
	g := startProxy(t, c, "--access-key", "operator", "--secret-key", "operator-secret")
	g.secured = g
	d := startDriver(t, grpcJava.command(t, ""))
	newScenario(t, g, d, grpcJava, "Grpc").credentials()
	s := newScenario(t, g, d, grpcJava, "GrpcChecks")
	s.config.User, s.config.Password = "shop", "shop-secret"
	s.checks()
}

// run runs the scenarios of a language, all at once because they mostly wait.
func (g *grpcTarget) run(t *testing.T, l grpcLanguage, cells *sync.Map) {
	d := startDriver(t, l.command(t, g.caFile))
	features := grpcFeatures
	if l.name == grpcJava.name {
		features = append(slices.Clip(features), grpcFeature{"Commands", (*scenario).commands})
	}
	var scenarios sync.WaitGroup
	for i, f := range features {
		if slices.Contains(l.lacks, f.name) {
			cells.Store(l.name+f.name, "client lacks it")
			continue
		}
		scenarios.Go(func() {
			t.Run(f.name, func(t *testing.T) {
				t.Cleanup(func() { cells.Store(l.name+f.name, map[bool]string{false: "yes", true: "FAILED"}[t.Failed()]) })
				f.run(newScenario(t, g, d, l, fmt.Sprintf("Grpc%s%d", strings.ReplaceAll(l.name, ".", ""), i)))
			})
		})
	}
	scenarios.Wait()
}

// grpcMatrix returns the results as a Markdown table.
func grpcMatrix(cells *sync.Map) string {
	var b strings.Builder
	b.WriteString("| Feature |")
	for _, l := range grpcLanguages {
		fmt.Fprintf(&b, " %s %s |", l.name, l.version)
	}
	fmt.Fprintf(&b, "\n|---|%s\n", strings.Repeat("---|", len(grpcLanguages)))
	for _, f := range grpcFeatures {
		fmt.Fprintf(&b, "| %s |", f.name)
		for _, l := range grpcLanguages {
			cell, _ := cells.LoadOrStore(l.name+f.name, "not run")
			fmt.Fprintf(&b, " %s |", cell)
		}
		b.WriteByte('\n')
	}
	return b.String()
}
