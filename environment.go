package rocketmq

import (
	"cmp"
	"errors"
	"os"

	"github.com/gorocketmq/rocketmq/internal/client/environment"
)

// FromEnvironment takes the connection settings from the variables that the command rmq reads, too:
//
//	NAMESRV_ADDR                    see WithNameServers, which takes precedence
//	RMQ_ACCESS_KEY, RMQ_SECRET_KEY  credentials
//	RMQ_NAMESPACE                   see WithNamespace
//	RMQ_TLS                         true or false; the following variables imply true, and https:// overrides false
//	RMQ_TLS_CA                      a PEM file with the authorities to trust, instead of the system's
//	RMQ_TLS_CERT, RMQ_TLS_KEY       PEM files with the certificate of the client
//	RMQ_TLS_INSECURE                true accepts any certificate
//
// A variable that is unset or empty changes nothing, so options before this one give defaults, and later ones override it.
// A line end after a value is ignored, because secrets that are made from files often have one.
// [NewClient] reads the variables and the files, and reports their mistakes.
func FromEnvironment() Option {
	return func(c *config) { c.environmentErr = c.readEnvironment() }
}

func (c *config) readEnvironment() error {
	env, err := environment.Read(os.Getenv)
	c.namespace = cmp.Or(env.Namespace, c.namespace)
	if (env.AccessKey == "") != (env.SecretKey == "") {
		err = errors.Join(err, errors.New("credentials need both RMQ_ACCESS_KEY and RMQ_SECRET_KEY"))
	} else if env.AccessKey != "" {
		c.credentials = StaticCredentials(env.AccessKey, env.SecretKey)
	}
	var errTLS error
	if env.TLS {
		c.tls, errTLS = env.TLSConfig(c.tls)
	} else if env.NoTLS {
		c.tls = nil
	}
	return errors.Join(err, errTLS)
}
