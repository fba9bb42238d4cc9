package main

import (
	"errors"
	"strconv"
	"strings"
	"time"

	"github.com/urfave/cli/v3"

	"github.com/gorocketmq/rocketmq"
)

const (
	timeHelp     = "A TIME is an age (10m, 2h, 3d), a local time (14:30, 2026-01-31,\n'2026-01-31 14:30:00'), or a time as in RFC 3339."
	positionHelp = "A POSITION is earliest, latest, a queue offset, or a TIME.\n" + timeHelp
)

func positionFlag(name, value, usage string) cli.Flag {
	f := stringFlag(name+" POSITION", value, usage)
	f.Validator = func(s string) error {
		_, err := parsePosition(s, time.Now())
		return err
	}
	return f
}

func timeFlag(name, usage string) cli.Flag {
	f := stringFlag(name+" TIME", "", usage)
	f.Validator = func(s string) error {
		_, err := parseTime(s, time.Now())
		return err
	}
	return f
}

// position returns the value of a positionFlag.
func (c *call) position(name string) rocketmq.Position {
	p, _ := parsePosition(c.cmd.String(name), time.Now()) // the flag has checked it
	return p
}

// time returns the value of a timeFlag, or zero if it is not set.
func (c *call) time(name string) time.Time {
	t, _ := parseTime(c.cmd.String(name), time.Now()) // the flag has checked it
	return t
}

func parsePosition(s string, now time.Time) (rocketmq.Position, error) {
	switch s {
	case "earliest":
		return rocketmq.Earliest(), nil
	case "latest":
		return rocketmq.StrictLatest(), nil
	}
	if offset, err := strconv.ParseUint(s, 10, 63); err == nil {
		return rocketmq.AtOffset(int64(offset)), nil
	}
	t, err := parseTime(s, now)
	if err != nil {
		return rocketmq.Position{}, errors.New("want earliest, latest, an offset, an age such as 10m, or a time such as 14:30")
	}
	return rocketmq.AtTime(t), nil
}

func parseTime(s string, now time.Time) (time.Time, error) {
	if age, err := time.ParseDuration(s); err == nil && age >= 0 {
		return now.Add(-age), nil
	}
	if number, ok := strings.CutSuffix(s, "d"); ok {
		if days, err := strconv.ParseUint(number, 10, 14); err == nil {
			return now.AddDate(0, 0, -int(days)), nil
		}
	}
	for _, text := range []string{strings.Replace(s, " ", "T", 1), now.Format("2006-01-02T") + s} {
		for _, layout := range []string{time.RFC3339, "2006-01-02T15:04:05", "2006-01-02T15:04", time.DateOnly} {
			if t, err := time.ParseInLocation(layout, text, now.Location()); err == nil {
				return t, nil
			}
		}
	}
	return time.Time{}, errors.New("want an age such as 10m, or a time such as 14:30 or 2026-01-31T14:30:00Z")
}
