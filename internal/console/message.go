package console

import (
	"context"
	"strings"
	"time"

	"github.com/gorocketmq/rocketmq/admin"
	"github.com/gorocketmq/rocketmq/internal/sdk/timeline"
)

type messagePage struct {
	admin.History
	Steps    []step
	States   list[admin.GroupState]
	Body     body
	Size     int64
	Download string
}

// step is an event on the time line.
type step struct {
	admin.Event
	look
	After time.Duration // the first event
}

// look is how a kind of event is shown. Preposition goes before Event.By.
type look struct{ Title, Preposition, Icon, Tone string }

func lookOf(kind admin.EventKind) look {
	switch kind {
	case admin.EventSent:
		return look{"Sent", "from", "send", "info"}
	case admin.EventPrepared:
		return look{"Waiting for its transaction", "on", "clock", ""}
	case admin.EventRolledBack:
		return look{"Rolled back", "by", "cross", "bad"}
	case admin.EventGivenUp:
		return look{"Given up", "on", "cross", "bad"}
	case admin.EventDelayed:
		return look{"Delayed", "on", "clock", ""}
	case admin.EventRecalled:
		return look{"Recalled", "on", "cross", "bad"}
	case admin.EventStored:
		return look{"Stored", "on", "disk", "info"}
	case admin.EventResent:
		return look{"Resent", "on", "retry", "info"}
	case admin.EventRetried:
		return look{"Retried", "on", "retry", "warn"}
	case admin.EventDelivered:
		return look{"Delivered", "to", "arrow", ""}
	case admin.EventSucceeded:
		return look{"Consumed", "by", "check", "good"}
	case admin.EventFailed:
		return look{"Failed", "at", "cross", "bad"}
	case admin.EventRetryScheduled:
		return look{"Retry scheduled", "on", "clock", "warn"}
	case admin.EventDeadLettered:
		return look{"Dead-lettered", "on", "inbox", "bad"}
	case timeline.Repeated:
		return look{"Repeated", "", "retry", "warn"}
	}
	return look{string(kind), "by", "arrow", ""}
}

func loadMessage(ctx context.Context, v *visit) (any, error) {
	id := v.r.PathValue("id")
	h, err := v.admin.History(ctx, v.Name(), id, strings.Fields(v.Param("trace"))...)
	if h.Message == nil {
		return nil, err
	}
	v.note(err)
	p := messagePage{
		History: h, States: pageOf(v, h.Groups), Body: showBody(h.Message.Body, v.Param("as")),
		Size: int64(len(h.Message.Body)), Download: link("topics", v.Name(), "messages", id, "body"),
	}
	events := h.Events
	if v.Param("attempts") != "all" {
		events = timeline.Fold(events)
	}
	for _, e := range events {
		if only := v.Param("group"); only == "" || e.Group == "" || e.Group == only {
			p.Steps = append(p.Steps, step{e, lookOf(e.Kind), e.Time.Sub(h.Events[0].Time)})
		}
	}
	return p, nil
}

func (s *Server) downloadBody(ctx context.Context, v *visit) error {
	ctx, cancel := context.WithTimeout(ctx, loadTimeout)
	defer cancel()
	if err := s.downloads.Acquire(ctx, 1); err != nil {
		return errBusy
	}
	defer s.downloads.Release(1)
	m, err := v.admin.MessageByID(ctx, v.Name(), v.r.PathValue("id"))
	if err != nil {
		return err
	}
	v.w.Header().Set("Content-Type", "application/octet-stream") // browsers must never interpret it
	v.w.Header().Set("Content-Disposition", `attachment; filename="`+m.OffsetID+`.bin"`)
	_, _ = v.w.Write(m.Body) // the visitor may have left
	return nil
}
