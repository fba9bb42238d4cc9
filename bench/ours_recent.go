package main

import (
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/txn"
)

// compare.sh leaves out this file, because older commits lack what it uses.
func init() {
	txnOptions = []txn.Option{txn.WithBackgroundCommit()}
	byKey = consumer.ByKey()
}
