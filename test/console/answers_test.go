package console_test

import (
	"syscall"
	"testing"
	"time"

	"github.com/chromedp/cdproto/cdp"
	"github.com/chromedp/cdproto/page"
	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

func neverOffersToDiscardThePreviousRow(t *testing.T, s scene) {
	s.parkOrder(t, "426", maxMessage)
	s.parkOrder(t, "427", maxMessage)
	b := s.visit(t, "#parked")
	b.clickRow("order/426")
	b.await(timeout, panelShows("Discard"))

	b.run(`const {fetch} = window, held = new Promise((go) => window.letGo = go);
		window.fetch = (path, ...rest) => path.startsWith("api/parked/") ? (window.loading = held).then(() => fetch(path, ...rest)) : fetch(path, ...rest)`)
	b.clickRow("order/427")
	b.await(timeout, "window.loading")
	b.want(allOf("!"+panelShows("order/426"), "!"+panelShows("Discard")))

	b.run("letGo()")
	do(b, chromedp.Click(".panel .danger"))
	b.await(timeout, "document.querySelector('dialog[open]')?.innerText.includes('order/427')")
	do(b, chromedp.Click(byName("Discard")))
	b.await(timeout, allOf(shows("1 row discarded"), rowOf("order/426"), "!"+rowOf("order/427")))
}

func listsParkedRowsAgainAfterAnOutage(t *testing.T, s scene) {
	s.parkOrder(t, "outage", maxMessage)
	b := s.visit(t, "")
	b.expectFailedRequests()
	b.await(timeout, "document.querySelector(`nav a[href='#parked'] .badge`)")
	s.nats.Signal(t, syscall.SIGSTOP)
	defer s.nats.Signal(t, syscall.SIGCONT)
	b.open("Parked")
	b.await(timeout, "document.querySelector('.failure')")
	s.nats.Signal(t, syscall.SIGCONT)
	b.await(time.Minute, allOf(rowOf("order/outage"), "!document.querySelector('.failure')"))
}

func answersASearchAfterAnOutage(t *testing.T, s scene) {
	s.nats.Stop(t)
	b := s.visit(t, "#events")
	b.expectFailedRequests()
	do(b, chromedp.SendKeys("[data-search]", "order/none"))
	b.await(timeout, "document.querySelector('.panel .failure')")
	s.nats.Start(t)
	b.await(time.Minute, panelShows("No event of order/none"))
}

func refreshesAndDatesAnswers(t *testing.T, s scene) {
	const dated = "document.querySelector('.panel .asof time')"
	s.insertOrder(t, "fresh", "OrderPlaced", "{}")
	b := s.visit(t, "#events?aggregate=order/fresh")
	b.await(timeout, panelShows("1 event of order/fresh"))
	b.want(dated)
	s.insertOrder(t, "fresh", "OrderPaid", "{}")
	b.await(time.Minute, panelShows("2 events of order/fresh"))
	b.screenshot("aggregate")

	const id = "0b6e9f0a-3c1d-4f53-9a75-2c4f8f0d7e11"
	do(b, chromedp.SendKeys(".wentout input", id+kb.Enter))
	b.await(timeout, allOf(panelShows("There is no such row"), dated))
	testkit.Exec(t, s.url, "INSERT INTO outbox (id, aggregate_type, aggregate_id, event_type, payload) VALUES ($1, 'order', 'late', 'OrderPlaced', '{}')", id)
	b.await(time.Minute, allOf(panelShows("Yes, it was published"), matches(`In its table\s+yes`)))

	testkit.Exec(t, s.url, "DELETE FROM outbox WHERE aggregate_id = 'late'") // of this, the page gets no news
	do(b, chromedp.Click(byName("Look")))
	b.await(timeout, matches(`In its table\s+no`))
}

// worksInManyTabs opens as many tabs as a browser has connections to one server.
func worksInManyTabs(t *testing.T, s scene) {
	var tabs []*browser
	for range 6 {
		b := s.visit(t, "#events?type=SeenInTabs")
		b.await(timeout, "document.querySelector('.source')?.innerText.includes('app')")
		tabs = append(tabs, b)
	}
	eachShows := func(tabs []*browser, id string) {
		s.insertOrder(t, id, "SeenInTabs", "{}")
		for _, b := range tabs {
			if _, err := chromedp.Call(b.ctx, page.BringToFront, cdp.Empty{}); err != nil {
				t.Fatal(err)
			}
			b.await(timeout, allOf(rowOf("order/"+id), "!document.querySelector('.banner')"))
		}
	}
	eachShows(tabs, "tabs")
	last := tabs[len(tabs)-1]
	last.clickRow("order/tabs")
	last.await(timeout, panelShows("Yes, it was published"))

	// The tab with the stream leaves, and the others do not notice.
	tabs[0].run("new MutationObserver(() => window.lost ||= document.querySelector('.banner')).observe(document.body, {childList: true, subtree: true})")
	do(last, chromedp.Navigate("about:blank"))
	eachShows(tabs[:len(tabs)-1], "fewer-tabs")
	tabs[0].want("!window.lost")
}
