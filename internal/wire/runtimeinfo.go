package wire

import (
	"fmt"
	"strconv"
	"strings"
)

// DeletedTopicPrefix begins the keys of [RuntimeInfo.Deleted].
const DeletedTopicPrefix = "deletedTopic_"

// RuntimeInfo is what the body of code 28 says about replication. Apache's brokers only
// report LogBegin and LogEnd.
type RuntimeInfo struct {
	LogBegin, LogEnd int64
	Addr, Role       string
	Member           string            // its name in an elected group
	MasterProblem    string            // why a slave copies nothing, or a master refuses messages
	Deleted          map[string]int64  // topics, and where the log ended when they were deleted
	All              map[string]string // every key of the body

	// Only slaves report these.
	MasterRole      string
	MasterConnected bool
	Diverged        bool
}

// DecodeRuntimeInfo reads the body. It fails if that lacks the end of the log.
func DecodeRuntimeInfo(b []byte) (RuntimeInfo, error) {
	kv, err := DecodeKVTable(b)
	if err != nil {
		return RuntimeInfo{}, err
	}
	t := kv.Table
	d := RuntimeInfo{
		All: t, Addr: t["brokerAddr"], Role: t["brokerRole"], Member: t["dLegerSelfId"],
		MasterRole: t["masterRole"], MasterConnected: t["masterConnected"] == "true", MasterProblem: t["masterProblem"],
		Diverged: t["masterDiverged"] == "true", Deleted: map[string]int64{},
	}
	for key, value := range t {
		if topic, ok := strings.CutPrefix(key, DeletedTopicPrefix); ok {
			if d.Deleted[topic], err = strconv.ParseInt(value, 10, 64); err != nil {
				return RuntimeInfo{}, fmt.Errorf("runtime info: %s: %w", key, err)
			}
		}
	}
	if d.LogEnd, err = strconv.ParseInt(t["commitLogMaxOffset"], 10, 64); err != nil {
		return RuntimeInfo{}, fmt.Errorf("runtime info: commitLogMaxOffset: %w", err)
	}
	if begin, ok := t["commitLogMinOffset"]; ok {
		if d.LogBegin, err = strconv.ParseInt(begin, 10, 64); err != nil {
			return RuntimeInfo{}, fmt.Errorf("runtime info: commitLogMinOffset: %w", err)
		}
	}
	return d, nil
}
