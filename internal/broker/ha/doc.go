// Package ha copies the commit log of a master to its replicas, with the protocol of
// Apache's DefaultHAService. A [Sender] serves the replicas of a master, a [Receiver]
// follows a master. Either can be a broker of Apache RocketMQ 4.9 or 5.x.
//
// The protocol knows only positions in the log. A replica reports its own, the master
// sends what follows. internal/wire describes the bytes.
//
// Apache's slaves send their first report only after 5 s. Those of 5.3.3 ignore haMasterAddress,
// so their master must be registered with a name server.
//
// A peer that does not fit is disconnected, and nothing is changed. The sender notices strangers,
// replicas with a longer log, and those that need removed files. The replica notices the rest: a
// different log by its check before it connects, and garbage or another file size when it stores.
package ha
