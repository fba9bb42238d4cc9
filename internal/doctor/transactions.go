package doctor

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/admin"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

const (
	// givenUpHours is how long a transaction is reported. Brokers cannot be told that somebody has dealt with it.
	givenUpHours = 24
	// These limit the transactions of a broker that are looked at: at first, and if all of those were rechecked.
	givenUpRead, givenUpReadAgain = 200, 5000
)

// checkTransactions finds transactions that brokers have given up. They concern no single consumer group.
func (k *checkup) checkTransactions(ctx context.Context) {
	if k.Group != "" {
		return
	}
	// Brokers create the topic for the first one.
	stats, err := k.admin.TopicStats(ctx, wire.TopicTranCheckMax)
	if !errors.Is(err, rocketmq.ErrTopicNotFound) {
		k.optional("transactions", err)
	}
	recent := admin.Period{From: time.Now().Add(-givenUpHours * time.Hour)}
	if !slices.ContainsFunc(stats.Queues, func(q admin.QueueStats) bool { return q.LastStored.After(recent.From) }) {
		return
	}
	all, err := k.admin.GivenUpTransactions(ctx, "", recent, givenUpRead)
	if len(all) == 0 && errors.Is(err, admin.ErrTooMany) {
		all, err = k.admin.GivenUpTransactions(ctx, "", recent, givenUpReadAgain)
	}
	if len(all) == 0 || !errors.Is(err, admin.ErrTooMany) {
		k.unchecked("transactions that brokers have given up", err)
	}
	byOwner := func(a, b admin.GivenUpTransaction) int {
		return cmp.Or(cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.ProducerGroup, b.ProducerGroup))
	}
	slices.SortStableFunc(all, byOwner)
	for len(all) > 0 {
		n := 1
		for n < len(all) && byOwner(all[0], all[n]) == 0 {
			n++
		}
		k.add(k.givenUpFinding(ctx, all[:n], err == nil))
		all = all[n:]
	}
}

func (k *checkup) givenUpFinding(ctx context.Context, all []admin.GivenUpTransaction, complete bool) Finding {
	last, number := all[len(all)-1], count(len(all), "transaction")
	if !complete {
		number = "at least " + number
	}
	f := Finding{
		Kind: "given-up-transactions", Topic: last.Topic,
		Problem: fmt.Sprintf("brokers have given up %s of producer group %s in the last %d hours, such as %s, and will not deliver the messages to %s",
			number, last.ProducerGroup, givenUpHours, last.ID, last.Topic),
		Advice:  "Run a producer of the group whose check answers with commit or rollback. Then, unless you have sent the messages again:",
		Command: command("msg recheck", []string{last.Topic}, "producer-group", last.ProducerGroup, "from", fmt.Sprint(givenUpHours, "h")),
	}
	oldest := slices.MinFunc(all, func(a, b admin.GivenUpTransaction) int { return a.SentAt.Compare(b.SentAt) })
	if age := time.Since(oldest.SentAt); age > time.Hour { // no broker keeps messages for less
		if kept := k.retentionOf(ctx, oldest.Broker); kept > 0 && age > kept {
			f.Advice = fmt.Sprintf("Apache's brokers do not ask about one that is older than fileReservedTime, so raise that above %.0f hours. %s", age.Hours()+1, f.Advice)
		}
	}
	return f
}
