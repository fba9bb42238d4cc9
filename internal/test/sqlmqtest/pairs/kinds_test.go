package pairs

import (
	"context"
	"errors"
	"reflect"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/consumer"
)

// A kind is a kind of consumer that calls handlers.
type kind int

const (
	push kind = iota
	ordered
	pop
	popInOrder
	streams
)

var allKinds = []kind{push, ordered, pop, popInOrder, streams}

func (k kind) String() string {
	return [...]string{"Push", "Ordered", "Pop", "PopInOrder", "Streams"}[k]
}

func (k kind) keepsOrder() bool { return k != push && k != pop }

// kindFeatures only select the consumer. The invariants check what each kind promises.
var kindFeatures = []feature{
	{covers: []string{"consumer.NewPush"}, kinds: []kind{push}},
	{covers: []string{"consumer.NewOrdered"}, kinds: []kind{ordered}},
	{covers: []string{"consumer.NewPop"}, kinds: []kind{pop}},
	{covers: []string{"consumer.InOrder"}, kinds: []kind{popInOrder}},
	{covers: []string{"consumer.NewStreams"}, kinds: []kind{streams}},
}

// member has the methods that all kinds share.
type member interface {
	consumer.Runner
	Close(ctx context.Context) error
	Health() consumer.Health
	Pause(topic string) error
	Resume(topic string) error
	Tune(topic string, opts ...consumer.TuneOption) error
}

func (k kind) construct(client *rocketmq.Client, opts []option) (member, error) {
	switch k {
	case push:
		return construct(consumer.NewPush, client, opts)
	case ordered:
		return construct(consumer.NewOrdered, client, opts)
	case pop:
		return construct(consumer.NewPop, client, opts)
	case popInOrder:
		return construct(consumer.NewPop, client, append(opts, optionOf(consumer.InOrder())))
	default:
		return construct(consumer.NewStreams, client, opts)
	}
}

// An option is an option of a consumer with its static type. Only that type says which constructors
// the compiler lets it reach, because one dynamic type implements the options of all constructors.
type option struct {
	value  any
	static reflect.Type
}

func optionOf[O any](o O) option { return option{o, reflect.TypeFor[O]()} }

var errDoesNotCompile = errors.New("the compiler refuses an option for this constructor")

// construct calls a constructor, unless the compiler would refuse one of the options.
func construct[C, O any](constructor func(*rocketmq.Client, string, ...O) (C, error), client *rocketmq.Client, opts []option) (C, error) {
	var typed []O
	for _, o := range opts {
		if !o.static.AssignableTo(reflect.TypeFor[O]()) {
			var none C
			return none, errDoesNotCompile
		}
		typed = append(typed, o.value.(O))
	}
	return constructor(client, group, typed...)
}
