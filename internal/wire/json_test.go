package wire

import (
	"bytes"
	"compress/zlib"
	"encoding/binary"
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq/internal/test/slow"
)

func TestOversizedBodiesAreRefused(t *testing.T) {
	slow.Test(t)
	objects := "[" + strings.Repeat("{},", maxArray) + "{}]"
	_, err := DecodeRunningInfo([]byte(`{"subscriptionSet":` + objects + "}"))
	require.ErrorContains(t, err, "limit of 131072 elements")
	_, err = DecodeQueueReports(objects)
	require.ErrorContains(t, err, "limit of 131072 elements")
	_, err = DecodeFailureReports(objects)
	require.ErrorContains(t, err, "limit of 131072 elements")
	_, err = DecodeElectionStatus([]byte(`{"members":` + objects + "}"))
	require.ErrorContains(t, err, "limit of 131072 elements")

	_, err = DecodeConsumerList([]byte(`{"consumerIdList":[` + strings.Repeat("1,", maxTexts) + "1]}"))
	require.ErrorContains(t, err, "limit of 1048576 elements")
	_, err = DecodeTopicConfigs([]byte(`{"topicConfigTable":{` + strings.Repeat("a:null,", 2*freeObjects) + "}}"))
	require.ErrorContains(t, err, "too many small objects")
}

// The offsets are the stored table with the smallest objects.
func TestLargeStoredTablesAreRead(t *testing.T) {
	slow.Test(t)
	const entries = 3 * freeObjects
	doc := []byte(`{"offsetTable":{`)
	for i := range entries {
		doc = fmt.Appendf(doc, `"t%d@g%d":{0:0},`, i/1000, i%1000)
	}
	table, err := DecodeConsumerOffsets(append(doc, "}}"...))
	require.NoError(t, err)
	require.Equal(t, entries, len(table.Offsets))
}

func TestOversizedRegistrationsAreRefused(t *testing.T) {
	version := []byte("\x00\x00\x00\x02{}")
	for want, content := range map[string][]byte{
		"the limit is 1048576":    binary.BigEndian.AppendUint32(nil, maxPart+1),
		"limit of 1048576 topics": binary.BigEndian.AppendUint32(version, maxTopics+1),
	} {
		var body bytes.Buffer
		z := zlib.NewWriter(&body)
		_, err := z.Write(content)
		require.NoError(t, err)
		require.NoError(t, z.Close())
		_, err = DecodeRegisterBrokerBody(body.Bytes())
		require.ErrorContains(t, err, want)
	}
}
