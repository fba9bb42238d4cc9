package apache

import (
	"bytes"
	"crypto/sha256"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"
)

// The tests start hundreds of JVMs, and loading classes is half of each start. An archive for class data
// sharing saves most of that. The first JVM with some jars lists the classes that it loads, and a later
// call makes the archive from that list. Nothing depends on it: after any failure, JVMs load their classes.

// listingTime is the time after which a JVM has loaded the classes that matter, if it has added none to its list.
const listingTime = 20 * time.Second

// classDataFlags returns the flags for a class path that begins with a result of [ClassPath].
func classDataFlags(classPath string) []string {
	jars, _, _ := strings.Cut(classPath, string(os.PathListSeparator))
	jdk, err := jdkID()
	if err != nil || filepath.Base(jars) != "*" {
		return nil
	}
	prefix := filepath.Join(filepath.Dir(jars), "classes-"+jdk)
	list, archive := prefix+".txt", prefix+".jsa"
	switch {
	case createNew(list):
		return []string{"-XX:DumpLoadedClassList=" + list}
	case isOlder(list, listingTime) && createNew(prefix+".attempted"):
		_ = makeArchive(jars, list, archive)
	}
	if !exists(archive) {
		return nil
	}
	return []string{"-XX:SharedArchiveFile=" + archive}
}

// jdkID changes with the installation of Java, because an archive fits only the one that has made it.
func jdkID() (string, error) {
	java, err := exec.LookPath("java")
	if err != nil {
		return "", err
	}
	info, err := os.Stat(java)
	if err != nil {
		return "", err
	}
	return fmt.Sprintf("%.6x", sha256.Sum256(fmt.Append(nil, java, info.Size(), info.ModTime().Unix()))), nil
}

func makeArchive(jars, list, archive string) error {
	classes, err := os.ReadFile(list)
	if err != nil {
		return err
	}
	// A JVM that is killed may leave half a line.
	wholeLines := archive + ".txt"
	if err := os.WriteFile(wholeLines, classes[:bytes.LastIndexByte(classes, '\n')+1], 0o644); err != nil {
		return err
	}
	partial := archive + ".partial"
	flags := append(quickStart(), "-Xshare:dump", "-XX:SharedClassListFile="+wholeLines, "-XX:SharedArchiveFile="+partial, "-cp", jars)
	if err := exec.Command("java", flags...).Run(); err != nil {
		return err
	}
	return os.Rename(partial, archive)
}

// createNew reports whether this call has created an empty file.
func createNew(path string) bool {
	f, err := os.OpenFile(path, os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o644)
	return err == nil && f.Close() == nil
}

func isOlder(path string, d time.Duration) bool {
	info, err := os.Stat(path)
	return err == nil && time.Since(info.ModTime()) > d
}
