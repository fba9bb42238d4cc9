package topology

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/admin"
)

// A scope is the brokers that a plan applies to. The zero value has all brokers.
type scope struct {
	cluster string
	// outside has the brokers that are known to belong to other clusters. It is empty behind a proxy, which lists no brokers.
	outside map[string]bool
	// complete says that each broker of the cluster has a registered master. Only then do routes show all its topics.
	complete bool
}

// newScope returns the scope of a cluster, given the results of [admin.Client.Cluster]. That call also lists the servers
// that fail, so its error only counts if it lists none.
func newScope(cluster string, servers []admin.Server, err error) (scope, error) {
	s := scope{cluster: cluster, outside: map[string]bool{}}
	if len(servers) == 0 && err != nil {
		return s, err
	}
	clusters := map[string]bool{}
	hasMaster := map[string]bool{} // by broker of the scope
	for _, server := range servers {
		if server.Cluster != "" {
			clusters[server.Cluster] = true
		}
		if s.hasCluster(server.Cluster) {
			hasMaster[server.Broker] = hasMaster[server.Broker] || server.ID == 0
		} else {
			s.outside[server.Broker] = true
		}
	}
	if !clusters[cluster] {
		known := strings.Join(slices.Sorted(maps.Keys(clusters)), ", ")
		return s, fmt.Errorf("none of its brokers is registered with the name servers; the known clusters are %s: %w", known, rocketmq.ErrUnavailable)
	}
	s.complete = !slices.Contains(slices.Collect(maps.Values(hasMaster)), false)
	return s, nil
}

func (s scope) has(broker string) bool { return !s.outside[broker] }

// hasCluster reports whether a broker that names this cluster may be in the scope. The name is "" if it is not known.
func (s scope) hasCluster(name string) bool {
	return s.cluster == "" || name == "" || name == s.cluster
}

// narrow removes the brokers of other clusters from a partial error. It returns nil if only those have failed.
func (s scope) narrow(err error) error {
	partial, ok := errors.AsType[*admin.PartialError](err)
	if !ok {
		return err
	}
	own := &admin.PartialError{Op: partial.Op, Failed: maps.Clone(partial.Failed)}
	maps.DeleteFunc(own.Failed, func(broker string, _ error) bool { return !s.has(broker) })
	if len(own.Failed) == 0 {
		return nil
	}
	own.Succeeded = slices.DeleteFunc(slices.Clone(partial.Succeeded), func(broker string) bool { return !s.has(broker) })
	return own
}

// command returns a command line of rmq that changes only the scope.
func (s scope) command(verb, name string, flags ...string) string {
	if s.cluster != "" {
		flags = slices.Concat(flags, []string{"--cluster " + quote(s.cluster)})
	}
	return command(verb, name, flags...)
}

// where returns the words that say where something is missing.
func (s scope) where() string {
	if s.cluster == "" {
		return ""
	}
	return " in cluster " + s.cluster
}
