package explore

import (
	"reflect"
	"sync/atomic"
	"testing"
)

// detach keeps the failure of a subtest from its parents until reattach is called. Meanwhile the failure can be withdrawn.
//
// A run has to return an injected error to the test to learn whether the test tolerates it, and by then the test may have called
// t.Fatal. Package testing cannot withdraw a failure. A child process could contain it, but would run TestMain again and lose what
// the test's function records in variables. So detach sets two unexported fields of testing.T, which are unchanged since subtests
// exist. If a later Go lacks them, ok is false and nothing is changed.
//
// These functions must be called while no other goroutine uses t.
func detach(t *testing.T) (reattach func(), ok bool) {
	parent, hasParent := field(t, "parent")
	failed, hasFailed := field(t, "failed")
	standIn, hasStandIn := field(new(testing.T), "common")
	if !hasParent || !hasFailed || !hasStandIn || parent.Type() != standIn.Addr().Type() || failed.Kind() != reflect.Bool {
		return func() {}, false
	}
	realParent := reflect.ValueOf(parent.Interface())
	parent.Set(standIn.Addr())
	return func() {
		parent.Set(realParent)
		if t.Failed() {
			t.Fail() // Now it reaches the parents.
		}
	}, true
}

// withdraw undoes the failure of t alone.
func withdraw(t *testing.T) {
	if failed, ok := field(t, "failed"); ok && failed.Kind() == reflect.Bool {
		failed.SetBool(false)
	}
}

// hasSubtests reports whether t.Run was called. The failure of a subtest is reported before it could be withdrawn.
func hasSubtests(t *testing.T) bool {
	hasSub, ok := field(t, "hasSub")
	if !ok {
		return false
	}
	flag, ok := hasSub.Addr().Interface().(*atomic.Bool)
	return ok && flag.Load()
}

// field returns an unexported field of t so that it can be set.
func field(t *testing.T, name string) (reflect.Value, bool) {
	v := reflect.ValueOf(t).Elem().FieldByName(name)
	if !v.IsValid() {
		return v, false
	}
	return reflect.NewAt(v.Type(), v.Addr().UnsafePointer()).Elem(), true
}
