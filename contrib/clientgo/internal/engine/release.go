package engine

import (
	"fmt"
	"os"
	"regexp"
	"runtime/debug"
	"sync"
)

// The versions of the official client differ in ways that programs depend on. The program's go.mod says
// which one this module replaces.

// Order is that of the brokers in the list from which selectors choose.
type Order string

// The values of ROCKETMQ_GO_QUEUE_ORDER.
const (
	Sorted  Order = "sorted"  // by name
	Route   Order = "route"   // as the name server lists them
	Reverse Order = "reverse" // the reverse of Route
)

// Version is the time of a commit of the official client, as in a pseudo-version.
type Version string

// Replaced returns the version that the program requires. If that is not known, it is release 2.1.2.
var Replaced = sync.OnceValue(func() Version {
	if info, ok := debug.ReadBuildInfo(); ok {
		for _, m := range info.Deps {
			if m.Path == "github.com/apache/rocketmq-client-go/v2" {
				return ParseVersion(m.Version)
			}
		}
	}
	return ParseVersion("")
})

// ParseVersion reads the version of a require directive.
func ParseVersion(v string) Version {
	if m := regexp.MustCompile(`[-.](20\d{12})-[0-9a-f]{12}$`).FindStringSubmatch(v); m != nil {
		return Version(m[1])
	}
	switch {
	case regexp.MustCompile(`^v2\.(0\.0|1\.0|1\.1)(-(rc|alpha|beta).*)?$`).MatchString(v):
		return "20220315072839" // these releases all behave like that commit
	case regexp.MustCompile(`^v2\.(1\.([3-9]|\d\d)|[2-9]|\d\d)`).MatchString(v):
		return "99999999999999"
	}
	return "20230803074138"
}

// HonorsSendTimeout reports whether WithSendMsgTimeout applies. Before, each attempt had 3 s.
func (v Version) HonorsSendTimeout() bool { return v >= "20231128023534" }

// Order returns the order of a process with one producer. The versions that do not sort reverse the name
// server's list each time they use it, and use it once less if a consumer has asked for the topic first.
func (v Version) Order(consumed bool) Order {
	switch {
	case v >= "20230925090819":
		return Sorted
	case !consumed && (v >= "20230803074138" || v >= "20210818025840" && v < "20220315072839"):
		return Route
	}
	return Reverse
}

// ChosenOrder returns the order that the environment sets, or "".
func ChosenOrder() (Order, error) {
	switch o := Order(os.Getenv("ROCKETMQ_GO_QUEUE_ORDER")); o {
	case "", Sorted, Route, Reverse:
		return o, nil
	default:
		return "", fmt.Errorf("ROCKETMQ_GO_QUEUE_ORDER is %q; it must be sorted, route or reverse", o)
	}
}

// NoteConsumed records that a consumer has started with a topic.
func (u *User) NoteConsumed(topic string) {
	if u.shared != nil {
		u.shared.topics.Store(topic, true)
	}
}

// QueueOrder returns the order that the replaced version would have for a topic that it first sends to now.
func (u *User) QueueOrder(topic string) Order {
	consumed := false
	if u.shared != nil {
		_, consumed = u.shared.topics.Load(topic)
	}
	return Replaced().Order(consumed)
}
