// Package replaced knows which version of the official client the program's go.mod requires, and the changes between
// versions that programs depend on.
package replaced

import (
	"regexp"
	"runtime/debug"
	"sync"
)

// Version is the time of a commit of the official client, as in a pseudo-version.
type Version string

// The commits that have changed behaviour. Each comment says what held before.
const (
	SingleMessageCalls   Version = "20210715071651" // by default, a call got all messages of a pull
	DefaultProducerGroup Version = "20220315072839" // the default group of producers was DEFAULT_CONSUMER
	ExclusiveProducers   Version = "20220725062918" // the producers of a process could share a group
	ConsumeTimeout       Version = "20220803071155" // a call could take any time
	LimitedCalls         Version = "20220807072956" // each pulled message got a goroutine
	ClusteringPulls      Version = "20220813060506" // by default, a pull consumer kept its offsets in files
	RequiredGroup        Version = "20221014083754" // a consumer ran without a group, as DEFAULT_CONSUMER
	OriginalRetryTopic   Version = "20230210025723" // the Topic of a concurrent retry was the retry topic
	AsyncRefusalIsError  Version = "20230213060743" // the callback of a refused send got a result
	JoinedKeys           Version = "20230427110055" // WithKeys put a blank after the last key, too
	SendTimeout          Version = "20231128023534" // each attempt had 3 s, whatever WithSendMsgTimeout said
)

var tags = map[string]Version{
	"v2.0.0-rc1": "20200331124230", // these two count as their release
	"v2.0.0-rc2": "20200331124230",
	"v2.0.0":     "20200331124230",
	"v2.1.0-rc1": "20200426065627",
	"v2.1.0-rc2": "20200427060043",
	"v2.1.0-rc3": "20200427060043",
	"v2.1.0-rc4": "20200602082655",
	"v2.1.0-rc5": "20200903035614",
	"v2.1.0-rc6": "20210316122424",
	"v2.1.0":     "20210316122424",
	"v2.1.1-rc1": "20210910032206",
	"v2.1.1-rc2": "20210910032040",
	"v2.1.1-rc3": "20220725110522",
	"v2.1.1":     "20220725110522",
	"v2.1.2":     "20230803074138",
}

// Required returns the version that the program requires. If that is not known, it is release 2.1.2.
var Required = sync.OnceValue(func() Version {
	if info, ok := debug.ReadBuildInfo(); ok {
		for _, m := range info.Deps {
			if m.Path == "github.com/apache/rocketmq-client-go/v2" {
				return Parse(m.Version)
			}
		}
	}
	return Parse("")
})

// Before reports whether the program requires a version from before a change.
func Before(change Version) bool { return Required() < change }

// Parse reads the version of a require directive.
func Parse(v string) Version {
	if m := regexp.MustCompile(`[-.](20\d{12})-[0-9a-f]{12}$`).FindStringSubmatch(v); m != nil {
		return Version(m[1])
	}
	if tagged, ok := tags[v]; ok {
		return tagged
	}
	if regexp.MustCompile(`^v2\.(1\.([3-9]|\d\d)|[2-9]|\d\d)`).MatchString(v) {
		return "99999999999999"
	}
	return tags["v2.1.2"]
}
