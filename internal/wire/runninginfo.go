package wire

// Keys of RunningInfo.Properties that the admin tools read.
const (
	InfoNameserver = "PROP_NAMESERVER_ADDR"
	InfoPoolSize   = "PROP_THREADPOOL_CORE_SIZE"
	InfoOrderly    = "PROP_CONSUMEORDERLY"
	InfoType       = "PROP_CONSUME_TYPE"
	InfoVersion    = "PROP_CLIENT_VERSION" // text such as V5_3_3
	InfoStart      = "PROP_CONSUMER_START_TIMESTAMP"
)

// RunningInfo is the body of GET_CONSUMER_RUNNING_INFO (307). A broker passes it
// on untouched.
type RunningInfo struct {
	Properties    map[string]string                 `body:"properties"`
	Subscriptions []Subscription                    `body:"subscriptionSet"`
	Queues        map[MessageQueue]ProcessQueueInfo `body:"mqTable"`
	Pops          bool                              `body:"mqPopTable,nonempty"` // a Java member has queues from which it pops; only decoded
	Status        map[string]ConsumeStatus          `body:"statusTable"`         // by topic
	UserInfo      map[string]string                 `body:"userConsumerInfo"`    // 5.x
	Stack         string                            `body:"jstack,omitzero"`     // of the threads, if asked for
}

// ProcessQueueInfo is a consumer's state of one queue.
type ProcessQueueInfo struct {
	CommitOffset     int64 `body:"commitOffset"`
	CachedMinOffset  int64 `body:"cachedMsgMinOffset"`
	CachedMaxOffset  int64 `body:"cachedMsgMaxOffset"`
	CachedCount      int32 `body:"cachedMsgCount"`
	CachedMiB        int32 `body:"cachedMsgSizeInMiB"`
	TransactionMin   int64 `body:"transactionMsgMinOffset"` // messages that an ordered consumer is handling
	TransactionMax   int64 `body:"transactionMsgMaxOffset"`
	TransactionCount int32 `body:"transactionMsgCount"`
	Locked           bool  `body:"locked"`
	Dropped          bool  `body:"droped,or=dropped"` // Apache's spelling, and the official Go client's
	TryUnlockTimes   int64 `body:"tryUnlockTimes"`
	LastLockTime     int64 `body:"lastLockTimestamp"` // ms since 1970
	LastPullTime     int64 `body:"lastPullTimestamp"`
	LastConsumeTime  int64 `body:"lastConsumeTimestamp"`
}

// ConsumeStatus contains the rates of a consumer for a topic.
type ConsumeStatus struct {
	PullRT      float64 `body:"pullRT"` // ms
	PullTPS     float64 `body:"pullTPS"`
	ConsumeRT   float64 `body:"consumeRT"` // ms
	OKTPS       float64 `body:"consumeOKTPS"`
	FailedTPS   float64 `body:"consumeFailedTPS"`
	FailedCount int64   `body:"consumeFailedMsgs"` // within the last hour
}

// AppendJSON appends the body.
func (d *RunningInfo) AppendJSON(dst []byte) []byte { return appendBody(dst, d) }

// DecodeRunningInfo reads the body. A queue that is only a reference to another
// place of the document, as Java may write it, is left out.
func DecodeRunningInfo(b []byte) (RunningInfo, error) {
	return decodeBody[RunningInfo](b, "running info")
}

// Values of ConsumeDirectlyResult.Result, as CMResult numbers them.
const (
	ResultSuccess    = "CR_SUCCESS"
	ResultLater      = "CR_LATER"
	ResultRollback   = "CR_ROLLBACK"
	ResultCommit     = "CR_COMMIT"
	ResultException  = "CR_THROW_EXCEPTION"
	ResultReturnNull = "CR_RETURN_NULL"
)

// ConsumeDirectlyResult is the body of CONSUME_MESSAGE_DIRECTLY (309). A broker
// passes it on untouched.
type ConsumeDirectlyResult struct {
	Order       bool   `body:"order"`
	AutoCommit  bool   `body:"autoCommit"`
	Result      string `body:"consumeResult,omitzero"` // Result...
	Remark      string `body:"remark,omitzero"`
	SpentMillis int64  `body:"spentTimeMills"` // Apache's spelling
}

// AppendJSON appends the body.
func (d *ConsumeDirectlyResult) AppendJSON(dst []byte) []byte { return appendBody(dst, d) }
