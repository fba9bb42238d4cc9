package elect

import (
	"bytes"
	"path/filepath"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
	pb "go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"github.com/gorocketmq/rocketmq/internal/server/mfile"
	"github.com/gorocketmq/rocketmq/internal/server/persist"
)

func sampleState() state {
	return state{Name: "n0", ID: 7, Term: 3, Vote: 7, Changes: map[uint64][]byte{5: {1}},
		GroupID: 9, Base: base{Index: 4, Term: 2, End: 8192}, Members: members{{Peer: Peer{"n0", "a:1"}, ID: 7}}, MembersIndex: 1}
}

func FuzzDecodeMessage(f *testing.F) {
	st := sampleState()
	f.Add(appendMessage(nil, &pb.Message{Type: pb.MsgVote.Enum(), Term: &st.Term, Context: []byte("transfer")}))
	f.Add(appendMessage(nil, &pb.Message{Type: pb.MsgSnap.Enum(), Term: &st.Term, Snapshot: st.toRaft()}))
	f.Add(append(appendMessage(nil, &pb.Message{Type: pb.MsgApp.Enum(), Term: &st.Term, Entries: []*pb.Entry{
		{}, {Data: span{10, 12}.encode()}, {Type: pb.EntryConfChange.Enum(), Data: []byte{1}}, {Data: span{12, 15}.encode()},
	}}), "12345"...))
	f.Fuzz(func(t *testing.T, body []byte) {
		m, received, err := decodeMessage(body)
		if err != nil {
			return
		}
		again := appendMessage(nil, m)
		for _, e := range m.Entries {
			if sp, ok := spanOf(e); ok {
				again = append(again, received.data[sp.from-received.from:sp.to-received.from]...)
			}
		}
		back, records, err := decodeMessage(again)
		require.NoError(t, err)
		require.Equal(t, received, records)
		require.True(t, proto.Equal(m, back), "%v became %v", m, back)
	})
}

// A damaged file must not pass for another state, least of all for that of a new member.
func FuzzLoadState(f *testing.F) {
	f.Add(uint16(0), uint16(0), []byte(""))
	f.Add(uint16(0), uint16(9999), []byte(""))
	f.Add(uint16(0), uint16(9999), []byte("{}"))
	f.Add(uint16(44), uint16(1), []byte("8"))
	f.Fuzz(func(t *testing.T, at, removed uint16, added []byte) {
		files, want := persist.In(mfile.NewMemory(), Dir), sampleState()
		require.NoError(t, want.save(files))
		doc, err := files.ReadFile(stateFile)
		require.NoError(t, err)
		damaged := slices.Concat(doc[:min(int(at), len(doc))], added, doc[min(int(at)+int(removed), len(doc)):])
		require.NoError(t, files.WriteFile(stateFile, damaged))
		if got, err := loadState(files); err == nil || bytes.Equal(doc, damaged) {
			require.NoError(t, err)
			require.Equal(t, want, got)
		}
	})
}

// Recovery keeps the units before the first damaged one. Later ones never reappear.
func FuzzRecoverTable(f *testing.F) {
	var units []byte
	for i := range uint64(6) {
		units = unit{term: 1, end: int64(i), change: i == 2}.appendTo(units, i)
	}
	f.Add(uint8(0), units)
	f.Add(uint8(200), units)
	f.Add(uint8(1), slices.Concat(units[:3*unitSize], make([]byte, unitSize), units[4*unitSize:]))
	f.Fuzz(func(t *testing.T, first uint8, content []byte) {
		disk, file := mfile.NewMemory(), make([]byte, mfile.PageSize)
		copy(file, content)
		require.NoError(t, disk.MkdirAll(Dir))
		require.NoError(t, disk.WriteFile(filepath.Join(Dir, mfile.FileName(0)), file))
		open := func() *table {
			tb, err := openTable(disk, Dir, simFileSize)
			require.NoError(t, err)
			require.NoError(t, tb.recover(base{Index: uint64(first)}))
			return tb
		}
		tb := open()
		for i := uint64(first) + 1; i <= tb.last; i++ {
			require.Equal(t, file[position(i):][:unitSize], tb.at(i).appendTo(nil, i))
		}
		added := unit{term: 9, end: 99}
		require.NoError(t, tb.append(added))
		require.NoError(t, tb.flush())
		again := open()
		require.Equal(t, tb.last, again.last)
		require.Equal(t, added, again.at(again.last))
	})
}
