package consumer_test

import (
	"context"
	"go/ast"
	"go/parser"
	"go/token"
	"path/filepath"
	"reflect"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/rebalance"
	"github.com/gorocketmq/rocketmq/selector"
)

// options lists all functions that return an option, and the constructors that accept
// it.
var options = map[string]struct {
	f     any
	takes string
}{
	"StartFrom":            {consumer.StartFrom, "Push Ordered Pop LitePull Simple"},
	"WithStrategy":         {consumer.WithStrategy, "Push Ordered LitePull"},
	"OnRebalance":          {consumer.OnRebalance, "Push Ordered LitePull"},
	"WithMaxAttempts":      {consumer.WithMaxAttempts, "Push Ordered Pop Streams Simple"},
	"WithDrainTimeout":     {consumer.WithDrainTimeout, "Push Ordered Pop Streams LitePull Simple"},
	"Subscribe":            {consumer.Subscribe, "Push Ordered Pop Streams"},
	"WithHandlerTimeout":   {consumer.WithHandlerTimeout, "Push Ordered Pop Streams"},
	"WithMiddleware":       {consumer.WithMiddleware, "Push Ordered Pop Streams"},
	"WithStuckAfter":       {consumer.WithStuckAfter, "Push Ordered Pop Streams"},
	"WithDeadLetterReason": {consumer.WithDeadLetterReason, "Push Ordered Pop Streams"},
	"WithBackoff":          {consumer.WithBackoff, "Push Ordered Pop Streams"},
	"WithInvisible":        {consumer.WithInvisible, "Pop Streams"},
	"InOrder":              {consumer.InOrder, "Pop"},
	"OnNameLost":           {consumer.OnNameLost, "Streams"},
	"RetryUndecodable":     {consumer.RetryUndecodable, "Push Ordered Pop Streams"},
	"BatchWait":            {consumer.BatchWait, "Subscribe Tune"},
	"ByKey":                {consumer.ByKey, "Subscribe"},
	"ByKeyFunc":            {consumer.ByKeyFunc, "Subscribe"},
	"PerKey":               {consumer.PerKey, "Subscribe"},
	"PerKeyFunc":           {consumer.PerKeyFunc, "Subscribe"},
	"Overflow":             {consumer.Overflow, "Subscribe"},
	"Broadcast":            {consumer.Broadcast, "Push"},
	"FromTopic":            {consumer.FromTopic, "LitePull Simple"},
	"FromQueues":           {consumer.FromQueues, "LitePull"},
	"WithManualCommit":     {consumer.WithManualCommit, "LitePull"},
	"WithPollSize":         {consumer.WithPollSize, "LitePull"},
	"CacheMessages":        {consumer.CacheMessages, "LitePull Subscribe Tune"},
	"CacheBytes":           {consumer.CacheBytes, "LitePull Subscribe Tune"},
	"Concurrency":          {consumer.Concurrency, "Subscribe Tune"},
	"Batch":                {consumer.Batch, "Subscribe Tune"},
	"Span":                 {consumer.Span, "Subscribe Tune"},
	"Rate":                 {consumer.Rate, "Subscribe Tune"},
}

// The compiler rejects options that a constructor does not support. The test compares
// types by assignability, as the compiler does.
func TestCompilerRejectsOptionsOfOtherConstructors(t *testing.T) {
	constructors := map[string]any{
		"Push": consumer.NewPush, "Ordered": consumer.NewOrdered, "Pop": consumer.NewPop, "LitePull": consumer.NewLitePull, "Simple": consumer.NewSimple,
		"Streams": consumer.NewStreams, "Subscribe": consumer.Subscribe, "Tune": (*consumer.Push).Tune,
	}
	for option, o := range options {
		result := reflect.TypeOf(o.f).Out(0)
		for name, c := range constructors {
			f := reflect.TypeOf(c)
			require.True(t, f.IsVariadic())
			param := f.In(f.NumIn() - 1).Elem()
			require.Equal(t, strings.Contains(" "+o.takes+" ", " "+name+" "), result.AssignableTo(param), "%s as an option of %s", option, name)
		}
	}
	require.False(t, reflect.TypeOf(consumer.NewPull).IsVariadic(), "NewPull has no options")
}

// The table above is complete.
func TestOptionTableIsComplete(t *testing.T) {
	files, err := filepath.Glob("*.go")
	require.NoError(t, err)
	found := 0
	for _, name := range files {
		if strings.HasSuffix(name, "_test.go") {
			continue
		}
		file, err := parser.ParseFile(token.NewFileSet(), name, nil, 0)
		require.NoError(t, err)
		for _, d := range file.Decls {
			f, ok := d.(*ast.FuncDecl)
			if !ok || f.Recv != nil || !f.Name.IsExported() || f.Type.Results == nil {
				continue
			}
			if isOptionType(f.Type.Results.List[0].Type) {
				require.Contains(t, options, f.Name.Name)
				found++
			}
		}
	}
	require.Len(t, options, found)
}

func isOptionType(e ast.Expr) bool {
	if _, unnamed := e.(*ast.InterfaceType); unnamed {
		return true
	}
	name, ok := e.(*ast.Ident)
	return ok && strings.HasSuffix(name.Name, "Option")
}

// Constructors report invalid combinations that the compiler cannot detect.
func TestConflictingOptions(t *testing.T) {
	cl, err := rocketmq.NewClient(rocketmq.WithNameServers("127.0.0.1:1"))
	require.NoError(t, err)
	defer func() { require.NoError(t, cl.Close(context.Background())) }()
	lite := func(opts ...consumer.LitePullOption) error {
		l, err := consumer.NewLitePull(cl, "G", opts...)
		if err == nil {
			err = l.Close(context.Background())
		}
		return err
	}
	require.NoError(t, lite(fromT, consumer.StartFrom(rocketmq.StrictLatest()), consumer.WithStrategy(rebalance.AveragelyByCircle()), consumer.WithManualCommit()))
	require.NoError(t, lite(consumer.FromQueues(), consumer.CacheMessages(1), consumer.CacheBytes(1), consumer.WithPollSize(1), nil))
	for _, test := range []struct {
		err  error
		want []string
	}{
		{lite(), []string{"FromTopic: no topic", "or FromQueues"}},
		{lite(fromT, consumer.FromQueues(queueT(0))), []string{"FromTopic: cannot be combined with FromQueues"}},
		{lite(fromT, fromT), []string{"subscribed twice"}},
		{lite(consumer.FromTopic("a/b", selector.SQL("a ="))), []string{"a/b", "SQL92"}},
		{lite(consumer.FromQueues(rocketmq.Queue{Topic: "T"}, rocketmq.Queue{Topic: "T", Broker: "b", ID: -1}, rocketmq.Queue{})), []string{"no broker", "topic"}},
		{lite(consumer.FromQueues(), consumer.WithStrategy(rebalance.Averagely())), []string{"leave WithStrategy out"}},
		{lite(fromT, consumer.WithStrategy(nil), consumer.WithPollSize(0), consumer.CacheMessages(0), consumer.CacheBytes(-1)),
			[]string{"strategy is nil", "WithPollSize: 0", "CacheMessages: 0", "CacheBytes: -1"}},
	} {
		require.ErrorIs(t, test.err, rocketmq.ErrInvalidOption)
		for _, want := range test.want {
			require.ErrorContains(t, test.err, want)
		}
	}
	_, err = consumer.NewPush(cl, "G", subscribeT(ignore), consumer.Broadcast(nil), consumer.WithStrategy(rebalance.Averagely()))
	require.ErrorIs(t, err, rocketmq.ErrInvalidOption)
	require.ErrorContains(t, err, "leave WithStrategy out")
	_, err = consumer.NewLitePull(nil, "G", fromT)
	require.ErrorIs(t, err, rocketmq.ErrInvalidOption)
	_, err = consumer.NewPull(nil, "G")
	require.ErrorIs(t, err, rocketmq.ErrInvalidOption)
	_, err = consumer.NewPull(cl, "G")
	require.NoError(t, err)
	_, err = consumer.NewPull(cl, "bad group")
	require.ErrorIs(t, err, rocketmq.ErrInvalidOption)
	l, err := consumer.NewLitePull(cl, "G", fromT)
	require.NoError(t, err)
	require.ErrorIs(t, l.Assign(queueT(0)), rocketmq.ErrInvalidOption)
	require.ErrorContains(t, l.Assign(queueT(0)), "make one with FromQueues")
}
