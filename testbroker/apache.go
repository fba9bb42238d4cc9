package testbroker

import (
	"errors"
	"fmt"
	"strings"

	"github.com/gorocketmq/rocketmq"
	brokerconfig "github.com/gorocketmq/rocketmq/internal/broker/config"
	"github.com/gorocketmq/rocketmq/internal/release"
	"github.com/gorocketmq/rocketmq/internal/server/conffile"
)

// Apache makes the cluster behave like a release of Apache RocketMQ as it is shipped, so that a test fails where
// production would. version is a full number from 4.5.0 to 5.5.1, such as "5.3.2".
//
// The servers report that version, and lack or refuse what it does. They have its default settings: recalls, SQL
// filters, the topic for traces and lite topics are off until [BrokerConf] turns them on. Producers that ask for it
// may create topics, unless [AutoCreate] says otherwise. Timer messages of one moment arrive in another order.
//
// Requests that a client sends within a millisecond, without waiting for the responses, are handled in reverse. Apache's
// thread pools do that only sometimes. At 5.5, the messages of a batch lack MSG_REGION, CLUSTER and TRACE_ON.
//
// With [Users], at a release that has ACL 2.0, requests over remoting need the permissions that 5.3.3 demands. For example, a consumer
// needs Get to look up offsets by time, and Pub to send to its own dead-letter topic. Checks that Apache lacks stay in force.
//
// A pull returns at most 32 messages, which also limits consumer.Batch. Before 5.5, a popped message that a member gives
// back uses an attempt. Brokers redeliver popped messages without a limit, so a dead letter needs a consumer that still runs.
//
// POP has those of these pitfalls that apply to the release, and to the store that popConsumerKVServiceEnable chooses:
//
//   - A change of the invisible time acknowledges the message if it arrives in the millisecond of the
//     POP, or if the time of return stays the same. With [ManualClock] it does not, because a client could not wait for the next millisecond.
//   - Giving back an ordered message counts as an attempt.
//   - Only the number of messages limits a response, so it can exceed [rocketmq.WithMaxFrame].
//   - A group that has pulled continues after the last message that it pulled, committed or not.
//     The committed offset of a queue is one POP behind.
//   - A new group gets its start position in a queue only when a POP reads that queue.
//   - A member is told of new messages in at most 100 lite topics at a time.
//
// Add [Proxy] for its proxy, which [Cluster.Endpoints] then requires. The servers do not wait as long as Apache's;
// docs/reference/TESTBROKER.md lists what else differs.
func Apache(version string) Option { return func(c *config) { c.apache = &version } }

// BrokerConf gives the brokers the settings in the text of a broker.conf, or in some of its lines:
//
//	testbroker.BrokerConf("enablePropertyFilter=true", "recallMessageEnable=true")
//
// It applies the keys whose effect applications can see, and they take precedence over other options. Keys about
// names, addresses, files and replication are ignored, so you can embed the file of your production brokers. So are
// unknown keys, as by Apache; the log names them. A text that turns access control on needs [Users].
// With autoCreateSubscriptionGroup=false, create groups with [Declare].
func BrokerConf(text ...string) Option {
	return func(c *config) { c.brokerConf = append(c.brokerConf, text...) }
}

// resolveApache checks the options Apache and BrokerConf, and sets what follows from them.
func (c *config) resolveApache() error {
	if c.apache != nil {
		if err := c.chooseRelease(); err != nil {
			return fmt.Errorf("%w: testbroker: Apache(%q): %w", rocketmq.ErrInvalidOption, *c.apache, err)
		}
	}
	if err := c.readBrokerConf(); err != nil {
		return fmt.Errorf("%w: testbroker: BrokerConf: %w", rocketmq.ErrInvalidOption, err)
	}
	return nil
}

func (c *config) chooseRelease() (err error) {
	c.release, err = release.Parse(*c.apache)
	if err != nil {
		return err
	}
	if c.proxy && !c.release.Has(release.Proxy) {
		return fmt.Errorf("the option Proxy needs %s or later", release.Proxy.Since())
	}
	c.reorder = true
	c.autoCreate = c.autoCreate || !c.autoCreateGiven
	c.apacheACL = c.apacheACL || c.access.Enabled() && c.release.Has(release.Users)
	return nil
}

func (c *config) readBrokerConf() error {
	for _, text := range c.brokerConf {
		entries, err := conffile.Parse(text)
		if err != nil {
			return err
		}
		if len(entries) == 1 && !strings.Contains(text, "=") {
			return fmt.Errorf("%q is not KEY=VALUE; pass the content of a file, not its name", text)
		}
		c.brokerSettings = append(c.brokerSettings, entries...)
	}
	broker := brokerconfig.Default()
	ignored, err := c.applyApache(&broker)
	if errors.Is(err, brokerconfig.ErrNoUsers) {
		return fmt.Errorf("%w; add the option Users", err)
	}
	if len(ignored) > 0 {
		c.logger.Info("these keys of BrokerConf have no effect", "keys", ignored)
	}
	return err
}

// applyApache changes the configuration of a broker as the options Apache and BrokerConf say.
func (c *config) applyApache(broker *brokerconfig.Config) (ignored []string, err error) {
	if c.release != release.Bundled {
		broker.Imitate(c.release)
	}
	return broker.Adopt(c.brokerSettings, c.access.Enabled())
}
