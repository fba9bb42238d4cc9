package apache

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
)

// An Artifact is a library or program at Maven Central.
type Artifact struct {
	Group, Name, Version string
}

// RocketMQ returns an artifact of Apache RocketMQ, such as "tools" for mqadmin and the remoting client.
func RocketMQ(name, version string) Artifact {
	return Artifact{"org.apache.rocketmq", "rocketmq-" + name, version}
}

// GRPCClientVersion is the version of Java's client in [GRPCClient].
const GRPCClientVersion = "5.2.0"

// GRPCClient returns Java's client for gRPC, and the JSON library of the programs that drive it.
func GRPCClient() []Artifact {
	return []Artifact{RocketMQ("client-java", GRPCClientVersion), {"com.google.code.gson", "gson", "2.11.0"}}
}

// CacheDir returns the path of a directory for downloads that later runs use again.
func CacheDir(name string) (string, error) {
	cache, err := os.UserCacheDir()
	if err != nil {
		return "", err
	}
	return filepath.Join(cache, "gorocketmq-interop", name), nil
}

var validVersion = regexp.MustCompile(`^\d+\.\d+\.\d+$`)

// ClassPath returns the class path of artifacts and their dependencies. Maven downloads them once.
// Several goroutines and processes may call it at the same time.
func ClassPath(ctx context.Context, artifacts ...Artifact) (string, error) {
	var names []string
	for _, a := range artifacts {
		if !validVersion.MatchString(a.Version) {
			return "", fmt.Errorf("%s: %q is not a full version, such as 5.3.3", a.Name, a.Version)
		}
		names = append(names, a.Name+"-"+a.Version)
	}
	name := strings.Join(names, "+")
	dir, err := CacheDir(name)
	if err != nil {
		return "", err
	}
	if !exists(dir) {
		if err := download(ctx, dir, artifacts); err != nil {
			return "", fmt.Errorf("download %s with Maven: %w", name, err)
		}
	}
	return filepath.Join(dir, "*"), nil // java expands it to the jars
}

// download creates dir by a rename, so that it is complete if it exists.
func download(ctx context.Context, dir string, artifacts []Artifact) error {
	if err := os.MkdirAll(filepath.Dir(dir), 0o755); err != nil {
		return err
	}
	partial, err := os.MkdirTemp(filepath.Dir(dir), "partial-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(partial)
	file := filepath.Join(partial, "pom.xml")
	if err := os.WriteFile(file, []byte(pom(artifacts)), 0o644); err != nil {
		return err
	}
	mvn := exec.CommandContext(ctx, "mvn", "-q", "-B", "-f", file,
		"org.apache.maven.plugins:maven-dependency-plugin:3.11.0:copy-dependencies",
		"-DincludeScope=runtime", "-DoutputDirectory="+partial)
	if out, err := mvn.CombinedOutput(); err != nil {
		return fmt.Errorf("%w\n%s", err, out)
	}
	err = os.Rename(partial, dir)
	if exists(dir) { // another download may have finished first
		return nil
	}
	return err
}

func pom(artifacts []Artifact) string {
	var dependencies strings.Builder
	for _, a := range artifacts {
		fmt.Fprintf(&dependencies, "<dependency><groupId>%s</groupId><artifactId>%s</artifactId><version>%s</version></dependency>\n",
			a.Group, a.Name, a.Version)
	}
	return `<project xmlns="http://maven.apache.org/POM/4.0.0">
<modelVersion>4.0.0</modelVersion>
<groupId>com.github.gorocketmq</groupId><artifactId>jars</artifactId><version>1</version><packaging>pom</packaging>
<dependencies>
` + dependencies.String() + `</dependencies>
</project>
`
}

func exists(path string) bool {
	_, err := os.Stat(path)
	return err == nil
}
