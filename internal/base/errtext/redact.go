package errtext

import (
	"regexp"
	"strings"
)

// hidden stands for what Redact has removed, as in the errors of net/http.
const hidden = "***"

// maxRedacted limits the work of Redact, in bytes. An error may quote a whole message, and the patterns would take seconds for it.
const maxRedacted = 16 << 10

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
	{regexp.MustCompile(`[\w.%+-]+:\S+@((?:tcp[46]?|unix)\()`), hidden + "@$1"}, // MySQL
	{regexp.MustCompile(`[\w.%+-]+:[^\s"/]+@`), hidden + "@"},                   // no scheme
	{regexp.MustCompile(`(?i)\b(password|pwd)=(?:'(?:\\.|[^'])*'|[^\s;]+)`), "$1=" + hidden},
}

// Redact hides the queries, fragments and user information of the URLs in a text, and the passwords of DSNs. It is for
// an application's error that leaves the process. Call it before shortening the text, because a cut URL may not be
// recognized. A secret in a path or in prose stays. A text of more than 16 KiB is cut.
//
// Released versions of contrib/otelrmq call Redact in later versions of the SDK, so its name and signature must stay.
func Redact(text string) string {
	if len(text) > maxRedacted {
		text = cutSafely(text)
	}
	if !strings.ContainsAny(text, "?#@=") && !strings.Contains(text, "://") {
		return text
	}
	text = hideQueries(text)
	for _, c := range credentials {
		text = c.pattern.ReplaceAllString(text, c.replacement)
	}
	return text
}

// cutSafely shortens a text to maxRedacted bytes. The last word ends at its first colon, because the @ that marks
// user information may have been cut off.
func cutSafely(text string) string {
	text = text[:maxRedacted]
	lastWord := strings.LastIndexAny(text, " \n") + 1
	kept, _, _ := strings.Cut(text[lastWord:], ":")
	return text[:lastWord] + kept + "..."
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
