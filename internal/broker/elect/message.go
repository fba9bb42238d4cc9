package elect

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"errors"

	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/gorocketmq/rocketmq/internal/broker/store"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// Members exchange remoting frames on a port of their own, with these codes.
const (
	codeHello int32 = 1 // no body; the response has a hello as JSON
	codeRaft  int32 = 2 // one-way
)

// The body of codeRaft is a sequence of unsigned varints, and of byte strings that follow their length:
//
//	type, reject, from, to, term, logTerm, index, commit, rejectHint
//	context, or the snapshot as JSON
//	number of entries, and for each: term, type, data
//
// The rest of the body has the records of all entries.

// records is a piece of the commit log.
type records struct {
	from int64
	data []byte
}

// outgoing is a message and its records, which are in the files of the log.
type outgoing struct {
	m      *pb.Message
	chunks []store.LogChunk
}

// AppendFrame implements remoting.Appender.
func (o *outgoing) AppendFrame(dst []byte, opaque int32) []byte {
	e := wire.Begin(dst, wire.Head{Code: codeRaft, Flag: wire.FlagOneway, Opaque: opaque, Encoding: wire.Binary})
	return e.FinishFunc(0, func(b []byte) []byte {
		b = appendMessage(b, o.m)
		for _, c := range o.chunks {
			b = append(b, c.Data...)
		}
		return b
	})
}

func (o *outgoing) release() {
	for _, c := range o.chunks {
		c.Release()
	}
	clear(o.chunks)
	o.m, o.chunks = nil, o.chunks[:0]
}

func appendMessage(b []byte, m *pb.Message) []byte {
	reject, extra := uint64(0), m.Context
	if m.GetReject() {
		reject = 1
	}
	if m.Snapshot != nil {
		extra = m.Snapshot.Data
	}
	for _, v := range [...]uint64{
		uint64(m.GetType()), reject, m.GetFrom(), m.GetTo(), m.GetTerm(), m.GetLogTerm(), m.GetIndex(), m.GetCommit(), m.GetRejectHint(),
	} {
		b = binary.AppendUvarint(b, v)
	}
	b = wire.AppendVarBytes(b, extra)
	b = binary.AppendUvarint(b, uint64(len(m.Entries)))
	for _, e := range m.Entries {
		b = binary.AppendUvarint(b, e.GetTerm())
		b = binary.AppendUvarint(b, uint64(e.GetType()))
		b = wire.AppendVarBytes(b, e.Data)
	}
	return b
}

var errMalformed = errors.New("malformed message")

// decodeMessage decodes a body. Only the records alias it.
func decodeMessage(body []byte) (*pb.Message, records, error) {
	d := wire.NewVarints(body)
	kind, reject := pb.MessageType(d.Number()), d.Number() == 1
	var v [7]uint64
	for i := range v {
		v[i] = d.Number()
	}
	m := &pb.Message{
		Type: &kind, Reject: &reject, From: &v[0], To: &v[1], Term: &v[2], LogTerm: &v[3], Index: &v[4], Commit: &v[5], RejectHint: &v[6],
		Context: bytes.Clone(d.Bytes()),
	}
	if kind == pb.MsgSnap {
		var snap snapshot
		d.Require(json.Unmarshal(m.Context, &snap) == nil)
		m.Snapshot, m.Context = snap.toRaft(), nil
	}
	all := decodeEntries(&d, m)
	d.Require(m.GetTerm() > 0 && (isRequest(kind) || isResponse(kind)) && int64(len(d.Rest())) == all.to-all.from)
	if d.Failed() {
		return nil, records{}, errMalformed
	}
	return m, records{all.from, d.Rest()}, nil
}

func isRequest(t pb.MessageType) bool {
	return t == pb.MsgApp || t == pb.MsgHeartbeat || t == pb.MsgSnap || t == pb.MsgPreVote || t == pb.MsgVote || t == pb.MsgTimeoutNow
}

func isResponse(t pb.MessageType) bool {
	return t == pb.MsgAppResp || t == pb.MsgHeartbeatResp || t == pb.MsgPreVoteResp || t == pb.MsgVoteResp
}

// decodeEntries adds the entries to m, and returns the span of their records.
func decodeEntries(d *wire.Varints, m *pb.Message) (all span) {
	const maxEntries = 1 << 16 // far more than fit into batchBytes
	n := d.Number()
	d.Require(n <= maxEntries)
	for i := uint64(1); i <= n && !d.Failed(); i++ {
		e := &pb.Entry{Index: new(m.GetIndex() + i), Term: new(d.Number()), Type: new(pb.EntryType(d.Number())), Data: bytes.Clone(d.Bytes())}
		if sp, ok := spanOf(e); ok {
			if all == (span{}) {
				all = span{sp.from, sp.from}
			}
			d.Require(sp.from == all.to && sp.from >= 0 && sp.to > sp.from)
			all.to = sp.to
		} else {
			d.Require(e.GetType() == pb.EntryConfChange || e.GetType() == pb.EntryNormal && e.Data == nil)
		}
		m.Entries = append(m.Entries, e)
	}
	return all
}
