package wire

// ReqGetUserTable is the request with which slaves copy the users. Apache has no such request.
const ReqGetUserTable int32 = 9100

// Values in the bodies of ACL 2.0. Servers read them in any case.
const (
	UserSuper     = "Super"
	UserNormal    = "Normal"
	UserEnabled   = "enable"
	UserDisabled  = "disable"
	PolicyCustom  = "Custom"
	PolicyDefault = "Default"
	DecisionAllow = "Allow"
	DecisionDeny  = "Deny"
	SubjectPrefix = "User:"
)

// UserInfo is the body of the requests about users. An update leaves empty fields
// unchanged. Like the other bodies of ACL 2.0, it is standard JSON.
type UserInfo struct {
	Name     string `json:"username,omitempty"`
	Password string `json:"password,omitempty"`
	Type     string `json:"userType,omitempty"`
	Status   string `json:"userStatus,omitempty"`
}

// ACLInfo is the body of the requests about the permissions of a user.
type ACLInfo struct {
	Subject  string   `json:"subject"` // SubjectPrefix and the user's name
	Policies []Policy `json:"policies"`
}

// Policy is a list of entries. Those of [PolicyDefault] only count if no entry of
// [PolicyCustom] matches.
type Policy struct {
	Type    string        `json:"policyType,omitempty"`
	Entries []PolicyEntry `json:"entries"`
}

// PolicyEntry allows or denies actions on a resource.
type PolicyEntry struct {
	Resource  string   `json:"resource"`
	Actions   []string `json:"actions"`
	SourceIPs []string `json:"sourceIps,omitzero"`
	Decision  string   `json:"decision"`
}
