package config

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/gorocketmq/rocketmq/internal/server/conffile"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// roleKeys change the role, and the master that a slave copies.
var roleKeys = [...]string{"brokerRole", "brokerId", "haMasterAddress"}

// liveKeys are the other keys that can change. The broker must read their fields from its current
// configuration, not from that at the start.
//
// Some changes are not complete at once. Producers leave a drained broker when they next fetch their routes. Name
// servers may list TBW102 after autoCreateTopicEnable=false, although the broker refuses to create topics.
// traceTopicEnable=false does not delete the topic. Undecided transactions keep the old fileReservedTime.
var liveKeys = [...]string{
	"brokerPermission", "autoCreateTopicEnable", "autoCreateSubscriptionGroup", "defaultTopicQueueNums", "traceTopicEnable",
	"enablePropertyFilter", "enableMixedMessageType", "recallMessageEnable", "rejectTransactionMessage", "slaveReadEnable",
	"fileReservedTime", "deleteWhen", "diskMaxUsedSpaceRatio", "diskSpaceCleanForciblyRatio", "diskSpaceWarningLevelRatio",
	"cleanFileForciblyEnable",
}

// ParseChanges returns the values in lines of broker.conf: those that change the role or the master
// of a slave, and the others. It is an error if a key cannot change while the broker runs.
func ParseChanges(conf string) (role, live map[string]string, err error) {
	entries, err := conffile.Parse(conf)
	if err != nil {
		return nil, nil, err
	}
	role, live = map[string]string{}, map[string]string{}
	for _, e := range entries {
		switch key, value := e.Key, strings.TrimSpace(e.Value); {
		case slices.Contains(roleKeys[:], key):
			role[key] = value
		case slices.Contains(liveKeys[:], key):
			live[key] = value
		case slices.Contains(Keys(), key):
			return nil, nil, fmt.Errorf("%s cannot change while the broker runs; change broker.conf and restart it", key)
		default:
			return nil, nil, fmt.Errorf("%.64q is not a setting that this broker can change; those are %s",
				key, strings.Join(slices.Concat(roleKeys[:], liveKeys[:]), ", "))
		}
	}
	return role, live, nil
}

// With returns a copy of a complete configuration with other values for some keys. Zero does not
// stand for the default here.
func (c *Config) With(values map[string]string) (*Config, error) {
	next := *c
	for key, value := range values {
		if _, err := next.Set(key, value); err != nil {
			return nil, err
		}
	}
	return &next, next.checkLive()
}

// checkLive checks those values of liveKeys that [Config.Set] does not.
func (c *Config) checkLive() error {
	var errs []error
	if c.Permission == 0 || c.Permission&^(wire.PermRead|wire.PermWrite) != 0 {
		errs = append(errs, fmt.Errorf("broker permission %d: it must be 2 (write), 4 (read) or 6 (both)", c.Permission))
	}
	if c.DefaultTopicQueues < 1 || c.DefaultTopicQueues > wire.MaxQueues {
		errs = append(errs, fmt.Errorf("%d queues for new topics: the number must be from 1 to %d", c.DefaultTopicQueues, wire.MaxQueues))
	}
	return errors.Join(errs...)
}
