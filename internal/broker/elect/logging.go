package elect

import (
	"fmt"
	"log/slog"
)

// Problems are logged when they have lasted longer than an election, and then about once a minute.
const (
	firstReportTicks = 4 * electionTicks
	reportTicks      = 200 * electionTicks
)

// report remembers what has been logged.
type report struct {
	leader     string
	moved      string
	leaderless int            // ticks
	troubled   map[string]int // ticks, by member
}

// logProblems is called once per tick.
func (n *Node) logProblems() {
	r, log := &n.report, n.cfg.Logger
	moved := n.hello.Load().Moved
	if moved != "" && moved != r.moved {
		log.Warn("the other members may not reach this one", "why", moved)
	}
	r.moved = moved
	v, _ := n.View()
	if v.Leader == "" {
		if r.leaderless++; r.leaderless%reportTicks == firstReportTicks {
			log.Warn("this member has no leader", "why", v.Problem)
			r.leader = ""
		}
		return
	}
	if v.Leader != r.leader && v.Leader != n.cfg.Self {
		log.With("leader", v.Leader).Info("following", "term", v.Term)
	}
	r.leader, r.leaderless = v.Leader, 0
	if !n.isLeader() {
		clear(r.troubled)
		return
	}
	for _, m := range n.storage.Members {
		if _, replacing := n.storage.Members.without(m.ID).named(m.Name); replacing {
			continue
		}
		if why := n.problemOf(m); why != "" {
			if r.troubled[m.Name]++; r.troubled[m.Name]%reportTicks == firstReportTicks {
				log.With("member", m.Name).Warn("a member is not available", "why", why)
			}
			continue
		}
		if r.troubled[m.Name] >= firstReportTicks {
			log.With("member", m.Name).Info("a member is available again")
		}
		delete(r.troubled, m.Name)
	}
}

// raftLogger implements raft.Logger. Raft's lines name members by their IDs and repeat during
// outages, so they are only for debugging.
type raftLogger struct{ log *slog.Logger }

func (raftLogger) Debug(...any)                       {}
func (raftLogger) Debugf(string, ...any)              {}
func (l raftLogger) Info(v ...any)                    { l.log.Debug("raft: " + fmt.Sprint(v...)) }
func (l raftLogger) Infof(format string, v ...any)    { l.Info(fmt.Sprintf(format, v...)) }
func (l raftLogger) Warning(v ...any)                 { l.Info(v...) }
func (l raftLogger) Warningf(format string, v ...any) { l.Infof(format, v...) }
func (l raftLogger) Error(v ...any)                   { l.log.Error("raft reports an error", "err", fmt.Sprint(v...)) }
func (l raftLogger) Errorf(format string, v ...any)   { l.Error(fmt.Sprintf(format, v...)) }
func (l raftLogger) Fatal(v ...any)                   { l.Panic(v...) }
func (l raftLogger) Fatalf(format string, v ...any)   { l.Panicf(format, v...) }
func (raftLogger) Panic(v ...any)                     { panic("raft: " + fmt.Sprint(v...)) }
func (l raftLogger) Panicf(format string, v ...any)   { l.Panic(fmt.Sprintf(format, v...)) }
