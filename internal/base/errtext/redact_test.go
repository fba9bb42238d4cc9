package errtext

import (
	"fmt"
	"io"
	"net/url"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestRedact(t *testing.T) {
	for text, want := range map[string]string{
		`Get "https://h/p?access_token=S": EOF`:         `Get "https://h/p?***": EOF`,
		`Get "https://u:***@h:8/p?q=a \"b\" S": EOF`:    `Get "https://***@h:8/p?***": EOF`,
		`"Get \"https://h?q=\\\" S\": EOF" again`:       `"Get \"https://h?***\": EOF" again`,
		`Get "https://h?q=S\\": EOF`:                    `Get "https://h?***": EOF`,
		`Get "https://h?q=a S`:                          `Get "https://h?***`,
		`Get "/p?S": unsupported protocol scheme ""`:    `Get "/p?***": unsupported protocol scheme ""`,
		`GET h?token=S: 401`:                            `GET h?***: 401`,
		`GET https://h?q=a b c&token=S: 401`:            `GET https://h?***: 401`,
		`at https://h/p#S, (h/p#token=S)`:               `at https://h/p#***, (h/p#***)`,
		`https://h?to=a@b&token=S`:                      `https://h?***`,
		"http://a?S\nhttp://b?S or ws://S@c":            "http://a?***\nhttp://b?*** or ws://***@c",
		`{"a":"https:\/\/u:S@h\/p?S","b":"http://h?S"}`: `{"a":"https:\/\/***@h\/p?***","b":"http://h?***"}`,
		`https://proxy/https://u:S@h/p`:                 `https://proxy/https://***@h/p`,
		`postgres://u:S@h:5432/db?sslmode=disable: no`:  `postgres://***@h:5432/db?***: no`,
		`postgres://u:S@a/db and redis://:123@[::1]:1`:  `postgres://***@a/db and redis://***@[::1]:1`,
		`postgres://u:S@S/S@h/db`:                       `postgres://***@h/db`,
		`"postgres://u:S S@h/db"`:                       `"postgres://***@h/db"`,
		`postgres://u:S?S@h/db failed`:                  `postgres://***?*** failed`,
		`open u:S/S@tcp(h:3306)/db?tls=true`:            `open ***@tcp(h:3306)/db?***`,
		`dial u:S@h:22`:                                 `dial ***@h:22`,
		`host=h password='S \' S' port=1`:               `host=h password=*** port=1`,
		`Server=h;Pwd=S;Database=d`:                     `Server=h;Pwd=***;Database=d`,
	} {
		assert.Equal(t, want, Redact(text))
		assert.Equal(t, want, Redact(want))
	}
}

func TestRedactKeepsOtherText(t *testing.T) {
	for _, text := range []string{
		"",
		"why? order #12 of bob@example.com: \xff",
		`Get "http://h:8080/users/bob@example.com": dial tcp [::1]:8080: refused`,
		"http://h:80: no, http://[::1]:80/p, mongodb://a:1,b:2/db, is it http://h/p? Yes",
		"member 10.0.0.7@4711#2 of %RETRY%billing",
		"UPDATE t SET a=?,b=? WHERE c IN (?,?)",
		"schema.json#/properties/id: missing",
	} {
		assert.Equal(t, text, Redact(text))
	}
}

func TestRedactCutsHugeText(t *testing.T) {
	words := strings.Repeat("a ", maxRedacted/2-5)
	assert.Equal(t, words+"user...", Redact(words+"user:SECRET@host"))
	assert.Equal(t, words+"ws...", Redact(words+"ws://SECRET@host"))
	assert.Equal(t, words+"/?***...", Redact(words+"/?token=SECRET"))
	assert.Equal(t, words+"0123456789...", Redact(words+"0123456789abc"))
}

// The error for a password that is not escaped repeats its beginning as a port.
func TestRedactErrorsOfParse(t *testing.T) {
	for _, c := range "/?# %@" {
		_, err := url.Parse("postgres://user:SECRET" + string(c) + "zzSECRET@host:port/db")
		require.Error(t, err)
		assert.NotContains(t, Redact(err.Error()), "SECRET")
	}
}

// No text around a URL, no other parameter and no quoting lets a secret through.
func FuzzRedact(f *testing.F) {
	f.Add("charge:", `a "b" \`, "again")
	f.Add(`"http://a?`, "a@b#c", `"`)
	f.Fuzz(func(t *testing.T, before, value, after string) {
		const secret = "SECRET"
		if strings.Contains(before+value+after, secret) {
			t.Skip()
		}
		u := url.URL{Scheme: "https", User: url.UserPassword(secret, value+secret), Host: "h", Fragment: secret}
		u.RawQuery = "q=" + url.QueryEscape(value) + "&token=" + secret
		require.NotContains(t, Redact(before+" "+u.String()+" "+after), secret)

		u.RawQuery = "q=" + value + secret
		text := fmt.Sprint(&url.Error{Op: "Get", URL: u.String(), Err: io.EOF}, after)
		for range 3 {
			require.NotContains(t, Redact(text), secret)
			text = fmt.Sprintf("wrapped: %q", text)
		}
	})
}
