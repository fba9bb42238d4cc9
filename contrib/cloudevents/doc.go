// Package cermq is a RocketMQ protocol binding for the CloudEvents Go SDK. It supports
// binary and structured mode, and uses the property names of the Java binding.
//
// [Sender] and [Receiver] are protocols for cloudevents.NewClient. [Encode], [Decode] and
// [Handler] work with your own producers and consumers.
package cermq

const (
	prefix          = "CE_"
	propContentType = prefix + "contenttype"
	propSpecVersion = prefix + "specversion"

	// noData is the body of an event without data, because brokers reject empty bodies.
	noData = "\x00"
)
