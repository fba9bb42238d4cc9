// Package plainyaml reads and writes plain_acl.yml, the accounts of ACL 1.0. It is apart from package acl
// because only rmqbroker has that file, and users of testbroker should not need a YAML library.
package plainyaml

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"regexp"
	"strings"
	"unicode/utf8"

	"go.yaml.in/yaml/v3"

	"github.com/gorocketmq/rocketmq/internal/base/textfile"
)

// Format implements acl.PlainFormat. The tests of package acl cover it.
type Format struct{}

// maxItems limits the lines and commas of a file. The parser takes about 200 bytes for an item that has two.
const maxItems = 500_000

var yamlLine = regexp.MustCompile(`line \d+: `)

// Encode returns config as the content of a file.
func (Format) Encode(config any) ([]byte, error) { return yaml.Marshal(config) }

// Decode reads the only document of data into config. Its errors give positions and no values: a line
// with the wrong indentation can make a secret a part of any other value.
func (Format) Decode(data []byte, config any) (err error) {
	if bytes.Count(data, []byte("\n"))+bytes.Count(data, []byte(",")) > maxItems {
		return fmt.Errorf("the file has more than the limit of %d lines and commas", maxItems)
	}
	if data, err = maskComments(data); err != nil {
		return err
	}
	d := yaml.NewDecoder(bytes.NewReader(data))
	d.KnownFields(true) // a misspelt key could drop a DENY
	var mismatch *yaml.TypeError
	switch err = d.Decode(config); {
	case errors.Is(err, io.EOF):
		err = errors.New("the file is empty")
	case errors.As(err, &mismatch):
		err = errors.New(yamlLine.FindString(err.Error()) + "unknown or repeated key, or a value of the wrong type")
	case err != nil:
		err = errors.New(yamlLine.FindString(err.Error()) + "invalid YAML; check the indentation, use no tabs or no-break spaces, and quote values with special characters")
	default:
		var more any
		if next := d.Decode(&more); more != nil || next != nil && !errors.Is(next, io.EOF) {
			err = errors.New("the file has a second YAML document; remove the --- between them")
		}
	}
	return err
}

// maskComments replaces what is not UTF-8, which the parser would refuse. That is only allowed in comments.
func maskComments(data []byte) (masked []byte, err error) {
	if textfile.Valid(string(data)) {
		return data, nil
	}
	for line := range bytes.Lines(data) {
		if !utf8.Valid(line) { // by chance, some of its characters may look like UTF-8
			line = bytes.Map(func(r rune) rune {
				if r >= utf8.RuneSelf {
					return utf8.RuneError
				}
				return r
			}, line)
		}
		masked = append(masked, line...)
	}
	var root yaml.Node
	_ = yaml.Unmarshal(masked, &root) // the caller reports its errors
	for nodes := root.Content; len(nodes) > 0; nodes = append(nodes[1:], nodes[0].Content...) {
		if strings.Contains(nodes[0].Value, string(utf8.RuneError)) {
			return nil, fmt.Errorf("line %d is not UTF-8; save the file as UTF-8", nodes[0].Line)
		}
	}
	return masked, nil
}
