package explore

import (
	"reflect"
	"testing"
)

// detach keeps the failure of a subtest from its parents until reattach is called, which withdraws the failure if it is told to.
//
// A run has to return an injected error to the test to learn whether the test can bear it, and by then the test may have called
// t.Fatal. Package testing cannot withdraw a failure. A child process could contain it, but would run TestMain again and lose what
// the test's function records in variables. So detach sets two unexported fields of testing.T, which are unchanged since subtests
// exist. If a later Go lacks them, ok is false and nothing is changed.
//
// Both functions must be called while no other goroutine uses t.
func detach(t *testing.T) (reattach func(withdraw bool), ok bool) {
	parent, hasParent := field(t, "parent")
	failed, hasFailed := field(t, "failed")
	standIn, hasStandIn := field(new(testing.T), "common")
	if !hasParent || !hasFailed || !hasStandIn || parent.Type() != standIn.Addr().Type() || failed.Kind() != reflect.Bool {
		return func(bool) {}, false
	}
	realParent := reflect.ValueOf(parent.Interface())
	parent.Set(standIn.Addr())
	return func(withdraw bool) {
		parent.Set(realParent)
		if withdraw {
			failed.SetBool(false)
		} else if t.Failed() {
			t.Fail() // Now it reaches the parents.
		}
	}, true
}

// field returns an unexported field of t so that it can be set.
func field(t *testing.T, name string) (reflect.Value, bool) {
	v := reflect.ValueOf(t).Elem().FieldByName(name)
	if !v.IsValid() {
		return v, false
	}
	return reflect.NewAt(v.Type(), v.Addr().UnsafePointer()).Elem(), true
}
