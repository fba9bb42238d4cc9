package wire

import "encoding/json"

// Requests about elected groups, which Apache's brokers do not have. The body of a request is the
// name of a member; for [ReqAddMember] it is name-host:port. A handover to the leader itself
// changes nothing, and succeeds if it serves as the master.
const (
	ReqGetElectionStatus int32 = 9001 // no body
	ReqHandover          int32 = 9002 // without a name, the leader chooses its successor
	ReqAddMember         int32 = 9003
	ReqRemoveMember      int32 = 9004
)

// ElectionStatus describes an elected group as one member sees it. It is the body of the response
// to [ReqGetElectionStatus].
type ElectionStatus struct {
	Self      string           `json:"self"`
	Leader    string           `json:"leader"`            // empty if none is known
	Problem   string           `json:"problem,omitempty"` // why none is known
	Term      uint64           `json:"term"`
	Stored    int64            `json:"stored"`    // end of this member's log
	Committed int64            `json:"committed"` // end of what can be read from it
	Members   []ElectionMember `json:"members"`   // sorted by name
}

// ElectionMember is a member of an elected group.
type ElectionMember struct {
	Name       string `json:"name"`
	Addr       string `json:"addr"`       // for other members
	ClientAddr string `json:"clientAddr"` // empty if it cannot be reached
	BrokerID   int64  `json:"brokerId"`   // while it follows
	Voter      bool   `json:"voter"`
	Lag        int64  `json:"lag"` // bytes of the leader's log that it lacks; -1 if unknown
	Problem    string `json:"problem,omitempty"`
}

// AppendJSON appends the encoded body to dst.
func (s *ElectionStatus) AppendJSON(dst []byte) []byte {
	doc, _ := json.Marshal(s) // cannot fail for these types
	return append(dst, doc...)
}

// DecodeElectionStatus decodes a body.
func DecodeElectionStatus(doc []byte) (s ElectionStatus, err error) {
	err = Unmarshal(doc, &s)
	return s, err
}
