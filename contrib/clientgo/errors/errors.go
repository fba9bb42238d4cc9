// Package errors has the error values of the official API. Their texts are those that programs compare with.
package errors

import "errors"

// Errors that this module returns, alone or wrapped.
var (
	ErrCreated         = errors.New("consumer group has been created")
	ErrIllegalIP       = errors.New("IP addr error")
	ErrMessageEmpty    = errors.New("message is nil")
	ErrMQEmpty         = errors.New("MessageQueue is nil")
	ErrMultiIP         = errors.New("multiple IP addr does not support")
	ErrMultipleTopics  = errors.New("the topic of the messages in one batch should be the same")
	ErrNoNameserver    = errors.New("nameServerAddrs can't be empty.") //lint:ignore ST1005 programs compare the text
	ErrNotRunning      = errors.New("producer not started")
	ErrNumbers         = errors.New("numbers < 0")
	ErrOffset          = errors.New("offset < 0")
	ErrProducerCreated = errors.New("producer group has been created")
	ErrRequestTimeout  = errors.New("request timeout")
	ErrService         = errors.New("service close is not running, please check")
	ErrStartTopic      = errors.New("cannot subscribe topic since client either failed to start or has been shutdown.") //lint:ignore ST1005 programs compare the text
	ErrTopicEmpty      = errors.New("topic is nil")
	ErrTopicNotExist   = errors.New("topic not exist")
)

// Errors that this module never returns. Programs may use them as their own.
var (
	ErrBrokerNotFound    = errors.New("broker can not found")
	ErrCompressLevel     = errors.New("unsupported compress level")
	ErrEmptyExpression   = errors.New("empty expression")
	ErrEmptyGroupID      = errors.New("empty group id")
	ErrEmptyNameSrv      = errors.New("empty namesrv")
	ErrEmptyTopic        = errors.New("empty topic")
	ErrMessageBody       = errors.New("message body size must be positive integer")
	ErrNotExisted        = errors.New("not existed")
	ErrOperationInterval = errors.New("operation interval must be positive integer")
	ErrPullConsumer      = errors.New("pull consumer has not supported")
	ErrResponse          = errors.New("response error")
	ErrTestMin           = errors.New("test minutes must be positive integer")
	ErrUnknownIP         = errors.New("unknown IP address")
)
