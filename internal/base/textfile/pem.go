package textfile

import (
	"bytes"
	"encoding/asn1"
	"encoding/pem"
	"errors"
	"fmt"
	"regexp"
)

var comment = regexp.MustCompile(`(?m)^[ \t]*#.*`)

// ReadPEM is [Read] for certificates and keys. It refuses a file with a block that package pem or x509 would
// silently skip as malformed, unless "#" makes its lines comments.
func ReadPEM(path string) ([]byte, error) {
	text, err := Read(path)
	if errors.Is(err, errZero) {
		err = fmt.Errorf("%w; a PEM file is needed", err)
	}
	if err != nil {
		return nil, err
	}
	active := comment.ReplaceAll(text, nil)
	skipped := max(bytes.Count(active, []byte("-----BEGIN ")), bytes.Count(active, []byte("-----END ")))
	for block, rest := pem.Decode(text); block != nil; block, rest = pem.Decode(rest) {
		if block.Type != "CERTIFICATE" || isWhole(block.Bytes) {
			skipped--
		}
	}
	if skipped > 0 {
		return nil, fmt.Errorf("%s has a PEM block that is damaged or cut off, is indented, or does not begin on a line of its own", path)
	}
	return text, nil
}

// isWhole reports whether a certificate has the length that it states; base64 stays valid if a line is lost. It does
// not parse the certificate, because the bundles of some systems have old ones that package x509 refuses.
func isWhole(der []byte) bool {
	rest, err := asn1.Unmarshal(der, new(asn1.RawValue))
	return err == nil && len(rest) == 0
}
