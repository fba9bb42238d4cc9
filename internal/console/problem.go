package console

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/admin"
)

// problem is an error as visitors see it.
type problem struct {
	status                int
	Title, Advice, Detail string
}

func (p problem) Error() string { return p.Title + ". " + p.Advice + p.Detail }

var (
	errNoPage    = problem{http.StatusNotFound, "Not found", "There is no such page.", ""}
	errReadOnly  = problem{http.StatusForbidden, "This console is read-only", "Start it with rmqbroker -console-write or rmq console --writable.", ""}
	errNoLogins  = problem{http.StatusForbidden, "Nobody can log in", "The cluster is down or has no access control. To let everyone in, start the console with rmqbroker -console-public or rmq console --public.", ""}
	errBusy      = problem{http.StatusServiceUnavailable, "The console is busy", "Try again in a moment.", ""}
	errBadLogin  = problem{http.StatusForbidden, "Wrong user or password", "", ""}
	errThrottled = problem{http.StatusTooManyRequests, "Too many failed logins", "Wait a few seconds and try again.", ""}
)

const missingTitle, missingAdvice = "A broker is missing", "The result covers only the servers that are registered."

func badInput(format string, args ...any) problem {
	return problem{http.StatusBadRequest, "Invalid input", "", fmt.Sprintf(format, args...)}
}

func explain(err error) problem {
	if p, ok := errors.AsType[problem](err); ok {
		return p
	}
	is := func(targets ...error) bool {
		return slices.ContainsFunc(targets, func(t error) bool { return errors.Is(err, t) })
	}
	detail := err.Error()
	switch {
	case is(admin.ErrTooMany):
		return problem{http.StatusOK, "Too many messages match", "Only the newest are shown.", ""}
	case is(admin.ErrBrokerMissing):
		return problem{http.StatusBadGateway, missingTitle, missingAdvice, detail}
	case partial(err):
		return problem{http.StatusBadGateway, "Some brokers failed", "The result covers only the others.", detail}
	case is(rocketmq.ErrUnauthorized, rocketmq.ErrNoPermission):
		return problem{http.StatusForbidden, "Permission denied", "An administrator of the cluster can grant it.", detail}
	case is(rocketmq.ErrTopicNotFound):
		return problem{http.StatusNotFound, "This topic does not exist", "Names are case-sensitive.", ""}
	case is(rocketmq.ErrNotFound):
		return problem{http.StatusNotFound, "Not found", "", detail}
	case is(rocketmq.ErrInvalidOption, rocketmq.ErrInvalidMessage):
		return badInput("%s", strings.NewReplacer("rocketmq: invalid option: ", "", "rocketmq: ", "").Replace(detail))
	case is(rocketmq.ErrUnsupported):
		return problem{http.StatusNotImplemented, "The cluster does not support this", "", detail}
	case is(rocketmq.ErrNameServer):
		return problem{http.StatusBadGateway, "No name server answers", "Check that the cluster is running, and that the console has its address.", detail}
	case is(rocketmq.ErrConnection, rocketmq.ErrUnavailable):
		return problem{http.StatusBadGateway, "A broker is not available", "It may be down, overloaded or electing a master.", detail}
	case is(context.DeadlineExceeded):
		return problem{http.StatusBadGateway, "The request took too long", "There may be too many messages for one request, or a broker may be down or overloaded.", detail}
	}
	return problem{http.StatusBadGateway, "The request failed", "", detail}
}

func partial(err error) bool {
	_, ok := errors.AsType[*admin.PartialError](err)
	return ok
}

// unlessEmpty returns nil if err only says that there is nothing to list.
func unlessEmpty(err error) error {
	if errors.Is(err, rocketmq.ErrNotFound) && !errors.Is(err, rocketmq.ErrTopicNotFound) && !partial(err) {
		return nil
	}
	return err
}

// note shows errors above the page, one of each kind. They may be nil.
func (v *visit) note(errs ...error) {
	for _, err := range errs {
		if err == nil {
			continue
		}
		v.Partial = v.Partial || partial(err) || errors.Is(err, admin.ErrBrokerMissing)
		if unauthenticated(err) {
			v.rejection = err
		}
		if p := explain(err); !slices.ContainsFunc(v.Problems, func(o problem) bool { return o.Title == p.Title }) {
			v.Problems = append(v.Problems, p)
		}
	}
}

// noteStale warns about figures that come from slaves.
func (v *visit) noteStale(brokers []string) {
	if len(brokers) > 0 {
		v.Partial = true
		v.note(problem{http.StatusOK, "A master does not answer", "The figures are those of a slave, and may be too small.", strings.Join(brokers, ", ")})
	}
}

// noteMissing warns about a route that may lack the queues of missing brokers.
func (v *visit) noteMissing(brokers []string) {
	if len(brokers) > 0 {
		v.Partial = true
		v.note(problem{http.StatusOK, missingTitle, missingAdvice, strings.Join(brokers, ", ")})
	}
}

// fail notes the error of a form, which is shown again with what was entered.
func (v *visit) fail(err error) {
	if err != nil {
		v.note(err)
		v.status = explain(err).status
	}
}

// tolerate notes a partial failure, and returns any other error.
func (v *visit) tolerate(err error) error {
	if partial(err) {
		v.note(err)
		return nil
	}
	return err
}

// tolerateDenial also notes a missing permission. It is for pages that are still useful then.
func (v *visit) tolerateDenial(err error) error {
	if forbidden(err) {
		v.note(err)
		return nil
	}
	return v.tolerate(err)
}

// forbidden reports whether a known user lacks a permission.
func forbidden(err error) bool {
	return errors.Is(err, rocketmq.ErrNoPermission) && !unauthenticated(err)
}
