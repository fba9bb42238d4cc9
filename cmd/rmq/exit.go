package main

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/admin"
)

// Exit codes. Scripts rely on them.
const (
	exitOK       = 0
	exitFailure  = 1
	exitUsage    = 2
	exitPartial  = 3
	exitNotFound = 4
	exitDenied   = 5
)

// codedError is an error that chooses the exit code.
type codedError struct {
	code int
	error
}

func (e codedError) Unwrap() error { return e.error }

func (c *call) usagef(format string, args ...any) error {
	return codedError{exitUsage, fmt.Errorf("%s\nUsage: %s\nHelp:  %s --help", fmt.Sprintf(format, args...), synopsis(c.cmd), c.cmd.FullName())}
}

func notFoundf(format string, args ...any) error {
	return codedError{exitNotFound, fmt.Errorf(format, args...)}
}

// errReported ends a command that has printed its error itself.
var errReported = errors.New("reported")

// partial marks an error, if there is one, as leaving a part of the result.
func partial(err error) error { return partialIf(true, err) }

func partialIf(hasResult bool, err error) error {
	if err == nil || !hasResult {
		return err
	}
	return codedError{exitPartial, err}
}

// noResult reports whether a call has failed and has no result, not even that of some brokers.
func noResult(err error) bool { return err != nil && exitCode(err) != exitPartial }

func exitCode(err error) int {
	if coded, ok := errors.AsType[codedError](err); ok {
		return coded.code
	}
	switch _, some := errors.AsType[*admin.PartialError](err); {
	case err == nil:
		return exitOK
	case some:
		return exitPartial
	case errors.Is(err, rocketmq.ErrUnauthorized), errors.Is(err, rocketmq.ErrNoPermission):
		return exitDenied
	case errors.Is(err, admin.ErrBrokerMissing): // what was not found may be there
		return exitFailure
	case errors.Is(err, rocketmq.ErrNotFound), errors.Is(err, rocketmq.ErrTopicNotFound):
		return exitNotFound
	case errors.Is(err, rocketmq.ErrInvalidOption):
		return exitUsage
	}
	return exitFailure
}

// report prints an error, if there is one, and returns the exit code.
func (p *process) report(err error) int {
	if noResult(err) {
		err = interrupted(err)
	}
	if err != nil && !errors.Is(err, errReported) {
		p.notef("rmq: %s%s", explain(err), advice(err))
	}
	return exitCode(err)
}

// interrupted replaces the error of a context that a signal has ended.
func interrupted(err error) error {
	if errors.Is(err, context.Canceled) {
		return errors.New("interrupted")
	}
	return err
}

// tlsOption is what the hints in TLS errors tell programmers to change.
const tlsOption = "rocketmq.WithTLS"

// explain returns the text of an error without the parts that are meant for programmers.
func explain(err error) string {
	text := err.Error()
	if route, ok := errors.AsType[*rocketmq.RouteError](err); ok && errors.Is(route, rocketmq.ErrTopicNotFound) {
		text = strings.Replace(text, strings.TrimPrefix(route.Error(), "rocketmq: "), "topic "+route.Topic+" does not exist", 1)
	}
	return strings.NewReplacer(
		"rocketmq: ", "",
		"RootCAs and ServerName in "+tlsOption, "--tls-ca, and that the certificate names this address",
		"Certificates in "+tlsOption, "--tls-cert and --tls-key",
		tlsOption, "--tls",
	).Replace(text)
}

func advice(err error) string {
	switch denied, ok := errors.AsType[*rocketmq.AccessError](err); {
	case ok && denied.Action == "Super":
		return "\nOnly super users may do this."
	case ok && denied.Authenticated:
		return "\nA super user can change permissions with rmq acl."
	case ok:
		return "\nPass valid credentials in RMQ_ACCESS_KEY and RMQ_SECRET_KEY, or save them with rmq context set."
	case errors.As(err, new(missingBehindProxy)):
		return "\nTopics cannot be listed or created through Apache's proxy. It may take a minute to see a new one."
	case errors.Is(err, rocketmq.ErrTopicNotFound) && exitCode(err) == exitNotFound:
		return "\nSee rmq topic list and rmq topic create."
	case errors.Is(err, rocketmq.ErrNameServer) && !strings.Contains(err.Error(), tlsOption):
		return "\nChoose a cluster with -n or --context, or start one with rmq dev."
	}
	return ""
}
