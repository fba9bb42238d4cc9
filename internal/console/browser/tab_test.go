package browser

import (
	"context"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/chromedp/cdproto/emulation"
	"github.com/chromedp/chromedp"
	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq/internal/console"
	"github.com/gorocketmq/rocketmq/internal/test/eventually"
	"github.com/gorocketmq/rocketmq/testbroker"
)

var (
	chromium = flag.String("chromium", "", "name or path of the browser")
	shots    = flag.String("shots", "", "directory for screenshots")
)

const patience = time.Minute

// tab is a browser that shows a console. Any line in the browser's log fails the test.
type tab struct {
	t   *testing.T
	ctx context.Context
	url string
}

func open(t *testing.T, cluster ...testbroker.Option) (*tab, *testbroker.Cluster) {
	if *chromium == "" {
		t.Skip("make browser runs this")
	}
	c := testbroker.New(t, cluster...)
	s, err := console.Start(t.Context(), console.Config{Addr: "127.0.0.1:0", ClientOptions: c.ClientOptions(), Writable: true, StuckAfter: time.Second})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, s.Close(context.Background())) })
	b := &tab{t, startChromium(t), s.URL()}
	b.use(light)
	return b, c
}

func startChromium(t *testing.T) context.Context {
	ctx, stop := chromedp.NewExecAllocator(t.Context(), append(chromedp.DefaultExecAllocatorOptions[:],
		chromedp.ExecPath(*chromium), chromedp.StartTimeout(patience), chromedp.DisableGPU, chromedp.Env("TZ=Asia/Shanghai"),
		chromedp.Flag("disable-quic", true), chromedp.Flag("disable-component-update", true), chromedp.Flag("no-sandbox", os.Geteuid() == 0))...)
	ctx, closeTab := chromedp.NewContext(ctx)
	var reader sync.WaitGroup
	t.Cleanup(func() { closeTab(); stop(); reader.Wait() })
	require.NoError(t, chromedp.Do(ctx), "install Chromium, or set CHROMIUM")
	lines := chromedp.Console(ctx)
	reader.Go(func() {
		for line, err := range lines {
			if err != nil {
				return
			}
			t.Errorf("the browser's log: %s", line)
		}
	})
	return ctx
}

func (b *tab) do(steps ...chromedp.Action[chromedp.Void]) {
	b.t.Helper()
	ctx, cancel := context.WithTimeout(b.ctx, patience)
	defer cancel()
	require.NoError(b.t, chromedp.Do(ctx, steps...))
}

func (b *tab) visit(path string)     { b.do(chromedp.Navigate(b.url + path)) }
func (b *tab) press(keys string)     { b.do(chromedp.KeyEvent(keys)) }
func (b *tab) click(selector string) { b.do(chromedp.Click(chromedp.CSS(selector))) }
func (b *tab) run(script string)     { b.do(chromedp.Evaluate[chromedp.Void](script)) }
func (b *tab) enter(field, text string) {
	b.do(chromedp.SendKeys(chromedp.CSS("[name="+field+"]"), text))
}

// until waits for a condition in JavaScript. Another page may be loaded meanwhile.
func (b *tab) until(format string, args ...any) {
	b.t.Helper()
	condition := fmt.Sprintf(format, args...)
	var err error
	holds := eventually.Within(patience, eventually.Every(20*time.Millisecond), func() (ok bool) {
		ok, err = chromedp.Run(b.ctx, chromedp.Evaluate[bool](`document.readyState == "complete" && !!(`+condition+")"))
		return ok
	})
	if !holds {
		page, _ := chromedp.Run(b.ctx, chromedp.Evaluate[string](`location + "\n" + document.body.innerText`))
		b.t.Fatalf("%s is not true (error %v) on %s", condition, err, page)
	}
}

func (b *tab) sees(text string) {
	b.t.Helper()
	b.until("document.body.innerText.includes(%q)", text)
}

type screen struct {
	name, scheme  string
	width, height int64
}

var (
	light = screen{"light", "light", 1360, 800}
	dark  = screen{"dark", "dark", 1360, 800}
	phone = screen{"phone", "light", 360, 740}
)

func (b *tab) use(s screen) {
	_, err := chromedp.Call(b.ctx, emulation.SetEmulatedMedia, emulation.SetEmulatedMediaParams{Features: []*emulation.MediaFeature{
		{Name: "prefers-color-scheme", Value: s.scheme}, {Name: "prefers-reduced-motion", Value: "reduce"},
	}})
	require.NoError(b.t, err)
	b.do(chromedp.EmulateViewport(s.width, s.height))
}

// inspect checks the present page on every screen, and saves screenshots.
func (b *tab) inspect(name string) {
	b.t.Helper()
	b.until(`!document.querySelector("#problems *, .empty[role=alert]")`)
	b.inspectAny(name)
}

// inspectAny is inspect for a page that may report problems.
func (b *tab) inspectAny(name string) {
	b.t.Helper()
	b.until(`!document.querySelector("[data-checking], [data-chart]:not(:has(canvas))")`)
	b.until(`[...document.querySelectorAll("input:not([type=hidden]), select, textarea")].every(e => e.labels.length || e.ariaLabel)`)
	for _, s := range []screen{phone, dark, light} {
		b.use(s)
		b.until("innerWidth == %d && document.documentElement.scrollWidth <= innerWidth", s.width)
		if s != phone { // no column is cut off
			b.until(`[...document.querySelectorAll(".scroll")].every(e => e.scrollWidth <= e.clientWidth)`)
		}
		if *shots != "" {
			png, err := chromedp.Run(b.ctx, chromedp.FullScreenshot(100))
			require.NoError(b.t, err)
			require.NoError(b.t, os.MkdirAll(*shots, 0o755))
			require.NoError(b.t, os.WriteFile(filepath.Join(*shots, name+"-"+s.name+".png"), png, 0o644))
		}
	}
}
