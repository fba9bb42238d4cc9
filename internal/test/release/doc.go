// Package release tests what users install: the archives of "make dist" (make dist-test), and the
// modules as "go get" fetches them, with the SDK that tools/pin makes them require (build tag slow).
// For "make rehearse" it installs a release by its tags, and runs it.
// It also tests how .ci/run runs its stages. It contains only tests.
package release
