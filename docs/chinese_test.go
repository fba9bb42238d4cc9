package docs_test

import (
	"path"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
)

// translations maps each Chinese page to its original.
var translations = map[string]string{
	"README.zh-CN.md":         "README.md",
	"docs/zh-CN/CONCEPTS.md":  "docs/CONCEPTS.md",
	"docs/zh-CN/PRODUCING.md": "docs/PRODUCING.md",
	"docs/zh-CN/CONSUMING.md": "docs/CONSUMING.md",
	"docs/zh-CN/TESTING.md":   "docs/TESTING.md",
	"docs/zh-CN/SERVICES.md":  "docs/SERVICES.md",
}

var (
	block      = regexp.MustCompile("(?ms)^```.*?^```$")
	inlineCode = regexp.MustCompile("`[^`\n]+`")
	linkedFile = regexp.MustCompile(`\]\(([^)#]*)`)
	structure  = regexp.MustCompile(`(?m)^(#+|\*|\|) `)
)

// linkedPages returns the files that a page links to, with the original in place of each translation.
func linkedPages(name, text string) (files []string) {
	for _, m := range linkedFile.FindAllStringSubmatch(block.ReplaceAllString(text, ""), -1) {
		file := m[1]
		if file != "" && !strings.Contains(file, "://") {
			file = path.Join(path.Dir(name), file)
		}
		if original, ok := translations[file]; ok {
			file = original
		}
		files = append(files, file)
	}
	return files
}

// A Chinese page has the code of the English one, so the tests of that cover both. It also has the same sections,
// warnings, names and links, so that a change to only one of them is noticed.
func TestChinesePagesFollowTheEnglishOnes(t *testing.T) {
	all := pages(t)
	for name, original := range translations {
		chinese, english := all[name], all[original]
		assert.NotEmpty(t, block.FindAllString(english, -1), original)
		assert.Equal(t, block.FindAllString(english, -1), block.FindAllString(chinese, -1), name)
		assert.ElementsMatch(t, linkedPages(original, english), linkedPages(name, chinese), name)

		chinese, english = block.ReplaceAllString(chinese, ""), block.ReplaceAllString(english, "")
		assert.Equal(t, structure.FindAllString(english, -1), structure.FindAllString(chinese, -1), name)
		assert.ElementsMatch(t, inlineCode.FindAllString(english, -1), inlineCode.FindAllString(chinese, -1), name)
	}
}
