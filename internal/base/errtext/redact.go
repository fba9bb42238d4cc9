package errtext

import (
	"regexp"
	"strings"
)

// hidden stands for what Redact has removed, as in the errors of net/http.
const hidden = "***"

// queryStart matches a URL up to its query or fragment. Without a scheme, it takes a path or a named parameter to tell a
// URL from prose. Group 1 is the quote that opens the URL, with a backslash or more if the text was quoted again.
var queryStart = regexp.MustCompile(`(\\*")?[^\s"?#]*(?:://[^\s?#]*[?#]|/[^\s"?#]*\?|[?#]([\w.%\[\]-]+=))`)

// bareQuery matches a query without quotes. It goes on after spaces if another parameter follows them.
var bareQuery = regexp.MustCompile(`^\S*(?:(?: [^\s?#]*)+&[\w.-]+=\S*)*`)

// login matches the scheme's end, a user, and enough of a password to tell it from a port.
const login = `://[\w.%+~-]*:(?:/|\d*[[:alpha:]!$%&*+=^_~-])`

// credentials are applied in order. People forget to escape passwords, and the error then quotes them.
var credentials = []struct {
	pattern     *regexp.Regexp
	replacement string
}{
	{regexp.MustCompile(login + `[^\s?#]*@|://[^\s/?#]*@|` + login + `[^\n"/?#]*@`), "://" + hidden + "@"},
	{regexp.MustCompile(login + `[^\s"?#\\]*`), "://" + hidden}, // A ? or # in the password has cut the URL.
	{regexp.MustCompile(`invalid port \\*":.*?" after host`), "invalid port after host"},
	{regexp.MustCompile(`[\w.%+-]+:(?:\S+@((?:tcp[46]?|unix)\()|[^\s"/]+@)`), hidden + "@$1"}, // no scheme, as for MySQL
	{regexp.MustCompile(`(?i)\b(password|pwd)=(?:'(?:\\.|[^'])*'|[^\s;]+)`), "$1=" + hidden},
}

// Redact hides the queries, fragments and user information of the URLs in a text, and the passwords of DSNs. It is for
// an application's error that leaves the process. Call it before shortening the text, because a cut URL may not be
// recognized. A secret in a path or in prose stays.
//
// Released versions of contrib/otelrmq call Redact in later versions of the SDK, so its name and signature must stay.
func Redact(text string) string {
	if !strings.ContainsAny(text, "?#@=") && !strings.Contains(text, "://") {
		return text
	}
	text = hideQueries(text)
	for _, c := range credentials {
		text = c.pattern.ReplaceAllString(text, c.replacement)
	}
	return text
}

func hideQueries(text string) string {
	var b strings.Builder
	for {
		m := queryStart.FindStringSubmatchIndex(text)
		if m == nil {
			return b.String() + text
		}
		start := m[1]
		if m[4] >= 0 {
			start = m[4] // The first name is part of the query.
		}
		b.WriteString(text[:start])
		text = text[start:]
		n := queryLen(text, m[3]-m[2])
		if n > 0 {
			b.WriteString(hidden)
		}
		text = text[n:]
	}
}

// queryLen returns the length of the query with which a text begins. quoteLen is the length of the quote that has
// opened the URL, with its backslashes, or 0.
func queryLen(text string, quoteLen int) int {
	if quoteLen == 0 {
		return len(strings.TrimRight(bareQuery.FindString(text), `.,:;)]}>'"\`))
	}
	backslashes := 0
	for i := range len(text) {
		// Quoting doubles backslashes, so a quote inside the URL leaves another remainder than the closing one.
		if text[i] == '"' && backslashes%(2*quoteLen) == quoteLen-1 {
			return i + 1 - quoteLen
		}
		if text[i] == '\\' {
			backslashes++
		} else {
			backslashes = 0
		}
	}
	return len(text)
}
