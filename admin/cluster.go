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
	"github.com/gorocketmq/rocketmq/internal/client"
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

// Cluster returns all servers that are registered with the name servers, sorted by broker and
// id. Those that do not answer have [Replica.Err] set, and are named in the error.
func (a *Client) Cluster(ctx context.Context) ([]Server, error) {
	rt, err := a.runtime()
	if err != nil {
		return nil, err
	}
	all, err := registered(ctx, rt)
	if err != nil {
		return nil, err
	}
	brokers, err := inCluster(all, "")
	if err != nil {
		return nil, err
	}
	return fanOut(ctx, "getting the status", brokers, func(ctx context.Context, name string) ([]Server, error) {
		return collect(ctx, slices.Sorted(maps.Keys(brokers[name])), func(ctx context.Context, id int64) ([]Server, error) {
			s := Server{Cluster: all[name].Cluster, Broker: name, Replica: Replica{ID: id, Addr: brokers[name][id]}}
			s.Status, s.Err = s.ask(ctx, rt, rt.RequestTimeout())
			s.readStatus()
			return []Server{s}, s.Err
		})
	})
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
func registered(ctx context.Context, rt *client.Runtime) (map[string]wire.BrokerData, error) {
	answers, err := rt.AskAllNameServers(ctx, &wire.Command{Code: wire.ReqGetBrokerClusterInfo})
	if err != nil {
		return nil, err
	}
	all := map[string]wire.BrokerData{}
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
	return all, nil
}

// inCluster returns the brokers of a cluster, or all if it is "".
func inCluster(all map[string]wire.BrokerData, cluster string) (brokerSet, error) {
	brokers := brokerSet{}
	for name, b := range all {
		if cluster == "" || b.Cluster == cluster {
			brokers[name] = b.Addrs
		}
	}
	switch {
	case len(brokers) > 0:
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
	return inCluster(all, cluster)
}
