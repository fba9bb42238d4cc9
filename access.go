package rocketmq

import (
	"regexp"
	"strings"
)

// AccessError says that access control has rejected a request. Find it with
// [errors.As]; it is wrapped by a [BrokerError]. It matches [ErrUnauthorized], and
// [ErrNoPermission] as well if the user is authenticated.
//
// Fields that the server does not name are empty. Apache's brokers never name the
// action, and those of 4.x name either the user or the resource.
type AccessError struct {
	// Authenticated is true if the credentials are right, but the user lacks a
	// permission. It is false if they are missing or wrong, or the user is disabled.
	Authenticated bool
	// User is the access key.
	User string
	// Action is the missing permission, such as "Pub" or "Get". It is "Super" if only
	// super users may make the request.
	Action string
	// Resource is "Topic:name", "Group:name" or "Cluster:name". The name includes the
	// namespace.
	Resource string
}

// Error implements error.
func (e *AccessError) Error() string {
	user := "the client"
	if e.User != "" {
		user = "user " + e.User
	}
	if !e.Authenticated {
		return "rocketmq: " + user + " has no valid credentials"
	}
	s := strings.TrimSpace("rocketmq: " + user + " lacks the permission " + e.Action)
	if e.Resource != "" {
		s += " for " + e.Resource
	}
	return s
}

// Is matches [ErrUnauthorized], and [ErrNoPermission] if the user is authenticated.
func (e *AccessError) Is(target error) bool {
	return target == ErrUnauthorized || target == ErrNoPermission && e.Authenticated
}

// The protocol has no fields for a rejection, so the details come from the remark.
var (
	// Apache 5.x. Our servers add the action.
	remarkDenied  = regexp.MustCompile(`User:(.*?) has no permission to access (\S+) from \S*(?: it needs the permission (\w+))?`)
	remarkBadUser = regexp.MustCompile(`User:(.*?) is (?:not found|disabled|not authorized)`)
	// Apache 4.x.
	remarkNoDefault = regexp.MustCompile(`No default permission for (topic|group):([^\s,]+)`)
	remarkNoAdmin   = regexp.MustCompile(`Need admin permission .* accessKey=(\S+) is not`)
	remarkBadKey    = regexp.MustCompile(`(?:No acl config for |for accessKey=)([^\s,]+)`)
)

// parseAccessError returns nil if a response is not a rejection by access control.
func parseAccessError(code Code, remark string) *AccessError {
	if code != CodeNoPermission && code != CodeSystemError {
		return nil
	}
	// These come first, because a wrong name may look like another remark.
	for _, re := range [...]*regexp.Regexp{remarkBadUser, remarkBadKey} {
		if m := re.FindStringSubmatch(remark); m != nil {
			return &AccessError{User: m[1]}
		}
	}
	if m := remarkDenied.FindStringSubmatch(remark); m != nil {
		return &AccessError{Authenticated: true, User: m[1], Resource: m[2], Action: m[3]}
	}
	if m := remarkNoDefault.FindStringSubmatch(remark); m != nil {
		return &AccessError{Authenticated: true, Resource: strings.ToUpper(m[1][:1]) + m[1][1:] + ":" + m[2]}
	}
	if m := remarkNoAdmin.FindStringSubmatch(remark); m != nil {
		return &AccessError{Authenticated: true, User: m[1], Action: "Super"}
	}
	for _, word := range [...]string{
		"AclException", "AuthenticationException", "AuthorizationException", "signature", "access key", "accessKey", "AccessKey",
		"not authorized", "has no permission to access", "username cannot be null",
	} {
		if strings.Contains(remark, word) {
			return &AccessError{}
		}
	}
	return nil
}
