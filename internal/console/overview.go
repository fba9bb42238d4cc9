package console

import (
	"context"
	"errors"

	"github.com/gorocketmq/rocketmq/admin"
)

const topGroups = 5

type overview struct {
	Servers []serverRow
	Up      int
	In, Out float64

	LagKnown bool
	Groups   int
	Lag      int64
	Lagging  []*groupRow
	Charts   []chart
	Findings findings
}

type serverRow struct {
	admin.Server
	Missing int64 // bytes of the master's log
	Gone    bool  // from the name servers
}

func loadOverview(ctx context.Context, v *visit) (any, error) {
	servers, err := v.admin.Cluster(ctx)
	var o overview
	o.addServers(servers)
	if o.Up == 0 {
		return nil, err
	}
	checked := v.checkup(ctx, "")
	lags, lagErr := v.admin.Lags(ctx)
	v.note(err, lagErr)
	o.Charts = []chart{liveChart("rates", "Messages per second", []string{"In", "Out"}, o.In, o.Out)}
	if o.LagKnown = lagErr == nil || partial(lagErr); o.LagKnown {
		o.addLags(v, lags, checked)
		addMembers(ctx, v, o.Lagging)
	}
	o.Findings = findingsOf(v, checked, nil)
	return o, nil
}

func (o *overview) addServers(servers []admin.Server) {
	ends := map[string]int64{}
	for _, s := range servers { // masters come before their slaves
		if s.Err == nil {
			o.Up++
		}
		if s.ID == 0 {
			o.In, ends[s.Broker] = o.In+s.InRate, s.LogEnd
		}
		o.Out += s.OutRate
		o.Servers = append(o.Servers, serverRow{s, max(ends[s.Broker]-s.LogEnd, 0), errors.Is(s.Err, admin.ErrBrokerMissing)})
	}
}

func (o *overview) addLags(v *visit, lags []admin.GroupLag, checked *checkup) {
	o.Groups = len(lags)
	rows := groupRows(v, lags)
	addHealth(v, checked, rows)
	for _, g := range byUrgency(rows) {
		o.Lag += g.Lag
		if (g.Lag > 0 || len(g.Health.Findings) > 0) && len(o.Lagging) < topGroups {
			o.Lagging = append(o.Lagging, g)
		}
	}
	if !v.Partial { // the line would show a drop
		o.Charts = append(o.Charts, liveChart("lag", "Lag of all groups", []string{"Messages"}, float64(o.Lag)))
	}
}
