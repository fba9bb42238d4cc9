package browser

import (
	"strings"
	"testing"
	"time"

	"github.com/chromedp/cdproto/input"
	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"
	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/admin"
	"github.com/gorocketmq/rocketmq/testbroker"
)

func TestShop(t *testing.T) {
	b, c := open(t, testbroker.Brokers(2), testbroker.Replicas(1))
	b.visit("/topics")
	b.inspect("topics-empty")
	runShop(t, c)
	b.visit("/")
	b.until(`JSON.parse(sessionStorage["/#chart-lag"]).length > 1`) // it refreshes itself
	b.inspect("overview")

	findAndResend(b)
	for _, path := range []string{
		"topics", "topics/orders", "topics/orders/messages", "topics/orders/groups", "groups", "groups/analytics", "groups/billing/members",
	} {
		b.visit("/" + path)
		b.inspect(strings.ReplaceAll(path, "/", "-"))
	}
	skipBacklog(b, c)
	browseByLocalTime(b)
	useKeyboard(b)
	createAndSend(b)
	tailHostileMessage(b, c)
}

func findAndResend(b *tab) {
	b.visit("/search")
	b.enter("topic", "orders")
	b.enter("q", "order-1042"+kb.Enter)
	b.sees("Ana Souza")
	b.inspect("search")
	b.click("td.preview")
	b.sees("the card has expired")
	b.sees("@shipping-1")
	b.inspect("message")
	b.click(`.timeline a[href$=billing]`)
	b.sees("History in billing")
	b.inspect("message-in-group")

	b.visit("/groups/billing/dead-letters")
	b.click("[name=id]")
	b.inspect("dead-letters")
	b.click("#resend")
	b.sees("Resent 1 dead letter.")
}

func skipBacklog(b *tab, c *testbroker.Cluster) {
	b.visit("/groups/analytics/reset")
	b.inspect("reset")
	b.until("!document.querySelector('main form').checkValidity()") // no position is the default
	b.run("document.querySelector('[name=from]').value = 'newest'")
	b.run("confirm = () => { window.asked = true; return false }")
	b.click(".primary")
	b.until("window.asked")
	require.NotZero(b.t, c.Lag("analytics", "orders"))
	b.run("confirm = () => true")
	b.click(".primary")
	b.sees("Reset the offsets in 4 queues")
	require.Zero(b.t, c.Lag("analytics", "orders"))
}

// The browser is in Shanghai. If the time were taken as UTC, it would be in the future.
func browseByLocalTime(b *tab) {
	b.visit("/topics/orders/messages")
	local := time.Now().UTC().Add(7 * time.Hour).Format("2006-01-02T15:04")
	b.run(`{ const f = document.querySelector("main form"); f.from.value = "time"; f.time.value = "` + local + `" }`)
	b.click("main form button")
	b.sees("order-1000")
	b.click("[rel=next]")
	b.sees("order-1075")
}

func useKeyboard(b *tab) {
	b.press("gt")
	b.sees("stock-changes")
	// KeyEvent would type the slash even though the page prevents that.
	_, err := chromedp.Call(b.ctx, input.DispatchKeyEvent, input.DispatchKeyEventParams{Type: "keyDown", Key: "/", Text: "/"})
	require.NoError(b.t, err)
	b.press("ments" + kb.Escape)
	b.until(`document.querySelectorAll("tbody tr").length == 2`)
	b.press("jjk" + kb.Enter)
	b.until(`location.pathname == "/topics/payments"`)
	b.press(kb.Tab)
	b.until(`document.activeElement.textContent == "Skip to content"`)
	b.press("?")
	b.sees("Next and previous row")
	b.inspect("shortcuts")
	b.press(kb.Escape + "d")
	b.visit("/topics")
	b.until(`getComputedStyle(document.body).colorScheme == "dark"`)
	b.run("localStorage.clear()")
}

func createAndSend(b *tab) {
	b.click(`[href="/new-topic"]`)
	b.sees("Queues per broker")
	b.enter("topic", "returns"+kb.Enter)
	b.sees("Topic returns is ready")
	b.inspect("new-topic")
	b.visit("/topics/returns/send")
	b.enter("body", "wrong size")
	b.click(".primary")
	b.sees("Sent message")
	b.inspect("send")
	b.click("#done a")
	b.sees("No consumer has traced this message")
	b.click(`[href="?as=Hex"]`)
	b.sees("|wrong size|")
	b.inspect("message-untraced")
}

// If the markup were interpreted, the browser would log a missing image.
func tailHostileMessage(b *tab, c *testbroker.Cluster) {
	b.visit("/topics/payments/tail")
	b.sees("order-1186")
	evil := "<img/src=x>" + strings.Repeat("W", 300)
	_, err := admin.New(c.Client(b.t)).Send(b.t.Context(), &rocketmq.Message{
		Topic: "payments", Body: []byte(evil), Tag: evil, Keys: []string{evil}, Properties: map[string]string{evil: evil},
	})
	require.NoError(b.t, err)
	b.sees("<img/src=x>")
	b.inspect("tail")
	b.click("#tail-toggle")
	b.sees("Stopped")
	b.click("tbody a")
	b.sees("History")
	b.inspect("message-hostile")
}

func TestLogin(t *testing.T) {
	b, _ := open(t, testbroker.Topic("orders", 1), testbroker.Users(testbroker.User{Name: "ann", Password: "ann-secret", Super: true}))
	b.visit("/topics")
	b.inspect("login")
	b.enter("user", "ann"+kb.Tab)
	b.press("ann-secret" + kb.Enter)
	b.sees("orders")
	b.inspect("logged-in")
	b.click(`[action="/logout"] button`)
	b.sees("This cluster has access control")
}
