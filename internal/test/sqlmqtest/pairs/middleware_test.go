package pairs

import (
	"context"

	"github.com/stretchr/testify/assert"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/producer"
	"github.com/gorocketmq/rocketmq/sqlmq"
)

// middlewareFeatures has the middleware of the client, the store and the consumer.
var middlewareFeatures = []feature{
	{covers: []string{"rocketmq.WithMiddleware", "rocketmq.ContextProperty"}, apply: func(s *service) {
		s.useBatches()
		s.carriesTenant = true
		s.clientOptions = append(s.clientOptions, rocketmq.WithMiddleware(rocketmq.ContextProperty("tenant", tenantKey{})))
	}},
	{covers: []string{"sqlmq.WithMiddleware"}, apply: withStoreMiddleware},
	{covers: []string{"consumer.WithMiddleware"}, apply: withConsumerMiddleware},
	{covers: []string{"consumer.PerMessage"}, apply: withPerMessage},
}

func withStoreMiddleware(s *service) {
	s.storeOptions = append(s.storeOptions, sqlmq.WithMiddleware(func(next producer.SendFunc) producer.SendFunc {
		return func(ctx context.Context, m *rocketmq.Message) (rocketmq.SendResult, error) {
			m = m.Clone()
			if m.Properties == nil {
				m.Properties = map[string]string{}
			}
			m.Properties["caller"] = ctx.Value(tenantKey{}).(string)
			return next(ctx, m)
		}
	}))
	s.afterStop.add(func() {
		for _, r := range s.journal.allRuns() {
			if !r.script.early {
				assert.Equal(s.t, r.script.tenant, r.m.Properties.Get("caller"))
			}
		}
	})
}

func withConsumerMiddleware(s *service) {
	type pathKey struct{}
	named := func(name string) consumer.Middleware {
		return func(next consumer.Handler) consumer.Handler {
			return consumer.HandlerFunc(func(ctx context.Context, msgs []*rocketmq.MessageView) error {
				path, _ := ctx.Value(pathKey{}).(string)
				return next.Handle(context.WithValue(ctx, pathKey{}, path+"/"+name), msgs)
			})
		}
	}
	s.addOption(optionOf(consumer.WithMiddleware(named("outer"), named("inner"))))
	s.afterStop.add(func() {
		for _, r := range s.journal.allRuns() {
			assert.Equal(s.t, "/outer/inner", r.ctx.Value(pathKey{}))
		}
	})
}

func withPerMessage(s *service) {
	type idKey struct{}
	successes := map[string]int{}
	s.useBatches()
	s.addOption(optionOf(consumer.WithMiddleware(consumer.PerMessage(
		func(ctx context.Context, m *rocketmq.MessageView, next func(context.Context) error) error {
			err := next(context.WithValue(ctx, idKey{}, idOf(m)))
			if err == nil {
				s.journal.update(func() { successes[idOf(m)]++ })
			}
			return err
		}))))
	s.afterStop.add(func() {
		for _, r := range s.journal.allRuns() {
			assert.Equal(s.t, r.script.id, r.ctx.Value(idKey{}), "each event gets its own context")
		}
		for _, e := range s.journal.allScripts() {
			assert.Equal(s.t, s.expect(e).done, successes[e.id], "the middleware gets the result of %s", e.id)
		}
	})
}
