package rocketmq

import (
	"errors"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestAccessErrorFromRemark(t *testing.T) {
	const before, after = "org.apache.rocketmq.acl.common.AclException: ", ", org.apache.rocketmq.acl.plain.PlainPermissionManager.validate"
	for remark, want := range map[string]AccessError{
		"User:ann has no permission to access Topic:T from ::1, it needs the permission Pub.": {true, "ann", "Pub", "Topic:T"},
		"User:ann has no permission to access Group:G from 10.0.0.1, no matched policies.":    {true, "ann", "", "Group:G"},

		"User:a has no permission to access b from c is not found.": {User: "a has no permission to access b from c"},

		"User:ann is not found.":   {User: "ann"},
		"User:ann is disabled.":    {User: "ann"},
		"check signature failed.":  {},
		"username cannot be null.": {},

		before + "No default permission for group:G" + after:                                   {true, "", "", "Group:G"},
		before + "Need admin permission for request code=17, but accessKey=ann is not" + after: {true, "ann", "Super", ""},
		before + "No acl config for ann" + after:                                               {User: "ann"},
		before + "Check signature failed for accessKey=ann" + after:                            {User: "ann"},
	} {
		for _, err := range []error{
			&BrokerError{Code: CodeSystemError, Remark: remark},
			&RouteError{Asked: []NameServerAnswer{{Code: CodeSystemError, Remark: remark}}},
		} {
			var got *AccessError
			require.ErrorAs(t, err, &got, remark)
			assert.Equal(t, want, *got, remark)
			assert.ErrorIs(t, err, ErrUnauthorized, remark)
			assert.Equal(t, want.Authenticated, errors.Is(err, ErrNoPermission), remark)
			assert.False(t, IsRetryable(err), remark)
		}
	}
	assert.NoError(t, (&BrokerError{Code: CodeNoPermission, Remark: "sending is forbidden"}).Unwrap())
}

func TestAccessErrorText(t *testing.T) {
	assert.EqualError(t, &AccessError{true, "ann", "Pub", "Topic:T"}, "rocketmq: user ann lacks the permission Pub for Topic:T")
	assert.EqualError(t, &AccessError{true, "", "", "Topic:T"}, "rocketmq: the client lacks the permission for Topic:T")
	assert.EqualError(t, &AccessError{User: "ann"}, "rocketmq: user ann has no valid credentials")
}
