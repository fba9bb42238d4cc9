package engine

import (
	"context"
	"unique"

	"github.com/gorocketmq/rocketmq"

	"github.com/apache/rocketmq-client-go/v2/primitive"
)

// Credentials keep their secrets in handles, which print as addresses. Consumers have their settings in
// unexported fields, where fmt calls no String method. Equal keys give equal values.
type Credentials struct {
	accessKey                string
	secretKey, securityToken unique.Handle[string]
}

// Hide converts the credentials of an option. If a key is missing, it returns the zero value.
func Hide(c primitive.Credentials) Credentials {
	if c.IsEmpty() {
		return Credentials{}
	}
	return Credentials{c.AccessKey, unique.Make(c.SecretKey), unique.Make(c.SecurityToken)}
}

// IsEmpty reports whether requests are not signed.
func (c Credentials) IsEmpty() bool { return c == Credentials{} }

// Credentials implements [rocketmq.CredentialsProvider], unless c is empty.
func (c Credentials) Credentials(context.Context) (rocketmq.Credentials, error) {
	return rocketmq.Credentials{AccessKey: c.accessKey, SecretKey: c.secretKey.Value(), SecurityToken: c.securityToken.Value()}, nil
}
