// Package release tests what users install: the archives of "make dist" (make dist-test), and the
// modules as "go get" fetches them, with the SDK that tools/pin makes them require (build tag slow).
// It also tests how .ci/run runs its stages. It contains only tests.
package release
