package wire

import "testing"

func FuzzDecodeQueueSegments(f *testing.F) {
	f.Add([]byte(`{"mappingDetail":{"hostedQueues":{1:[{"bname":"a","endOffset":-1,"logicOffset":0,"queueId":0,"startOffset":0}]}},"perm":6}`))
	f.Fuzz(func(_ *testing.T, b []byte) { _, _ = DecodeQueueSegments(b) })
}
