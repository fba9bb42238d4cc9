package admin

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/base/run"
	"github.com/gorocketmq/rocketmq/internal/client"
	"github.com/gorocketmq/rocketmq/internal/client/roster"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// Server describes a master or a slave.
type Server struct {
	Cluster, Broker string
	Replica

	Version         string // such as 5.3.3
	Started         time.Time
	InRate, OutRate float64 // messages stored and delivered per second, recently
	// InTotal and OutTotal count the messages stored and delivered since the server started.
	InTotal, OutTotal int64
	DiskUsed          float64           // of the commit log's disk, from 0 to 1
	Status            map[string]string // all that it reports, as mqadmin brokerStatus prints it
}

// Cluster returns all servers, sorted by broker and id. Those that do not answer have [Replica.Err] set,
// and are named in the error. So are those that are missing from the name servers: they are the last
// of their broker, with the id -1, the address that they had if that is known, and [ErrBrokerMissing].
func (a *Client) Cluster(ctx context.Context) ([]Server, error) {
	rt, err := a.runtime()
	if err != nil {
		return nil, err
	}
	all, err := registered(ctx, rt)
	if err != nil {
		return nil, err
	}
	gone := map[string][]Server{}
	for _, e := range missing(ctx, rt, all.lacksServers) {
		gone[e.Name] = missingServers(e, all.servers(e.Name), all[e.Name].Addrs[client.MasterID] != "")
	}
	var servers []Server
	brokers, err := inCluster(ctx, rt, all, "")
	if err == nil {
		servers, err = fanOut(ctx, "getting the status", brokers, func(ctx context.Context, name string) ([]Server, error) {
			servers, err := statusOf(ctx, rt, name, all[name])
			for _, s := range gone[name] {
				err = cmp.Or(err, s.Err)
			}
			return servers, err
		})
	}
	servers = slices.Concat(servers, slices.Concat(slices.Collect(maps.Values(gone))...))
	slices.SortStableFunc(servers, func(a, b Server) int { return strings.Compare(a.Broker, b.Broker) })
	return servers, err
}

// statusOf asks all servers of a broker, even if some fail.
func statusOf(ctx context.Context, rt *client.Runtime, name string, b wire.BrokerData) ([]Server, error) {
	ids := slices.Sorted(maps.Keys(b.Addrs))
	servers := make([]Server, len(ids))
	return servers, cmp.Or(run.Each(ctx, ids, func(ctx context.Context, id int64) error {
		s := &servers[slices.Index(ids, id)]
		*s = Server{Cluster: b.Cluster, Broker: name, ID: id, Addr: b.Addrs[id]}
		s.Status, s.Err = s.ask(ctx, rt, rt.RequestTimeout())
		s.readStatus()
		return s.Err
	})...)
}

// missingServers returns those that a broker lacks, given the addresses that are registered.
func missingServers(e roster.Entry, registered []string, hasMaster bool) []Server {
	addrs := slices.DeleteFunc(slices.Clone(e.Servers), func(addr string) bool { return slices.Contains(registered, addr) })
	servers := make([]Server, max(len(e.Servers)-len(registered), 1))
	for i := range servers {
		s := &servers[i]
		*s = Server{Cluster: e.Cluster, Broker: e.Name, ID: -1, Err: errMissing(e.Name)}
		if len(addrs) == len(servers) { // otherwise some have moved, and it is not known which
			s.Addr = addrs[i]
		}
		if len(registered) > 0 && !hasMaster {
			s.Err = missingError{"one of its servers is missing from the name servers, and none is the master"}
		} else if len(registered) > 0 {
			s.Err = missingError{"one of its servers is missing from the name servers; if that is retired, run rmq cluster forget " + e.Name}
		}
	}
	return servers
}

// readStatus sets the fields that are taken from Status. Those that are missing there stay zero.
func (s *Server) readStatus() {
	number := func(key string) float64 {
		first, _, _ := strings.Cut(s.Status[key], " ") // rates are given for three periods
		n, _ := strconv.ParseFloat(first, 64)
		return n
	}
	s.Version = strings.ReplaceAll(strings.TrimPrefix(s.Status["brokerVersionDesc"], "V"), "_", ".")
	s.Started = timeOf(int64(number("bootTimestamp")))
	s.InRate, s.OutRate = number("putTps"), cmp.Or(number("getTransferredTps"), number("getTransferedTps")) // 5.x, 4.x
	s.InTotal, s.OutTotal = int64(number("msgPutTotalTodayNow")), int64(number("msgGetTotalTodayNow"))
	s.DiskUsed = max(number("commitLogDiskRatio"), 0)
}

// registered returns the brokers that any name server knows, by name.
func registered(ctx context.Context, rt *client.Runtime) (registry, error) {
	asked := time.Now()
	answers, err := rt.AskAllNameServers(ctx, &wire.Command{Code: wire.ReqGetBrokerClusterInfo})
	if err != nil {
		return nil, err
	}
	all := registry{}
	for _, addr := range slices.Sorted(maps.Keys(answers)) { // they may disagree after a failover
		f := answers[addr]
		switch f.Code {
		case wire.RespSuccess:
		case wire.RespRequestCodeNotSupported:
			if !rt.DetectProxy(ctx, addr) {
				return nil, fmt.Errorf("%w: %s: %s", rocketmq.ErrNameServer, addr, client.NotNameServer)
			}
			fallthrough
		default:
			return nil, rt.Refused(wire.ReqGetBrokerClusterInfo, addr, f)
		}
		info, err := wire.DecodeClusterInfo(f.Body)
		if err != nil {
			return nil, fmt.Errorf("name server %s: %w", addr, err)
		}
		for name, b := range info.Brokers {
			if len(b.Addrs) > 0 {
				maps.Copy(b.Addrs, all[name].Addrs)
				all[name] = b
			}
		}
	}
	all.remember(rt, asked)
	noteReturns(ctx, rt, all)
	return all, nil
}

// inCluster returns the brokers of a cluster, or all if it is "". That includes those that are missing.
func inCluster(ctx context.Context, rt *client.Runtime, all registry, cluster string) (brokerSet, error) {
	brokers := brokerSet{}
	for name, b := range all {
		if cluster == "" || b.Cluster == cluster {
			brokers[name] = b.Addrs
		}
	}
	switch {
	case len(brokers) > 0:
		for _, e := range missing(ctx, rt, all.lacks) {
			if cluster == "" || e.Cluster == "" || e.Cluster == cluster {
				brokers[e.Name] = nil
			}
		}
		return brokers, nil
	case cluster != "":
		return nil, fmt.Errorf("no broker of cluster %s is registered with the name servers: %w", cluster, rocketmq.ErrUnavailable)
	}
	return nil, fmt.Errorf("no broker is registered with the name servers: %w", rocketmq.ErrUnavailable)
}

// clusterBrokers asks the name servers for the brokers of a cluster, or for all if it is "".
func clusterBrokers(ctx context.Context, rt *client.Runtime, cluster string) (brokerSet, error) {
	all, err := registered(ctx, rt)
	if err != nil {
		return nil, err
	}
	return inCluster(ctx, rt, all, cluster)
}
