package console

import (
	"bytes"
	"crypto/sha256"
	"embed"
	"fmt"
	"html/template"
	"io"
	"net/http"
	"strings"
	"sync"
	"time"
)

var (
	//go:embed templates
	templates embed.FS
	//go:embed static
	static embed.FS
)

// view returns the templates of a page. They are parsed at its first visit.
type view func() *template.Template

func newView(name string) view {
	return sync.OnceValue(func() *template.Template {
		return template.Must(template.New("layout.html").Funcs(template.FuncMap{
			"count": formatCount, "number": formatNumber, "bytes": formatBytes, "duration": formatDuration,
			"percent": func(x float64) string { return fmt.Sprintf("%.0f%%", 100*x) },
			"since":   time.Since, "link": link, "plural": plural, "join": strings.Join,
		}).ParseFS(templates, "templates/layout.html", "templates/parts.html", "templates/"+name+".html"))
	})
}

// render responds with a whole page or not at all.
func (v *visit) render(page view, data any) {
	v.Data = data
	var html strings.Builder
	if err := page().Execute(&html, v); err != nil {
		v.log.Error("the console cannot show a page", "path", v.r.URL.Path, "err", err)
		http.Error(v.w, "This page cannot be shown: "+err.Error(), http.StatusInternalServerError)
		return
	}
	v.w.Header().Set("Content-Type", "text/html; charset=utf-8")
	v.w.WriteHeader(v.status)
	_, _ = io.WriteString(v.w, escapeMarksInHTML(html.String())) // the visitor may have left
}

func serveStatic(w http.ResponseWriter, r *http.Request) {
	content, err := static.ReadFile(strings.TrimPrefix(r.URL.Path, "/"))
	if err != nil {
		http.NotFound(w, r)
		return
	}
	w.Header().Set("Cache-Control", "no-cache")
	w.Header().Set("ETag", fmt.Sprintf(`"%x"`, sha256.Sum256(content)))
	http.ServeContent(w, r, r.URL.Path, time.Time{}, bytes.NewReader(content))
}
