package console_test

import (
	"fmt"
	"testing"

	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"
)

const phoneWidth = 390

// tabTo presses Tab until a condition holds for the element e that has the focus.
func (b *browser) tabTo(condition string) {
	b.Helper()
	for range 40 {
		do(b, chromedp.KeyEvent(kb.Tab))
		if b.eval(fmt.Sprintf("((e) => %s)(document.activeElement)", condition)) {
			return
		}
	}
	b.Fatalf("Tab does not reach: %s", condition)
}

func opensAnEventByKeyboard(t *testing.T, s scene) {
	s.insertOrder(t, "key1", "Typed", "{}")
	b := s.visit(t, "#events?type=Typed")
	b.await(timeout, rowOf("order/key1"))
	b.tabTo("e.closest('tbody')")
	s.insertOrder(t, "key2", "Typed", "{}")
	b.await(timeout, shows("Held while the focus is in the list"))

	do(b, chromedp.KeyEvent(kb.Enter))
	b.await(timeout, allOf(panelShows("order/key1"), focusInPanel, shows("Held while an event is open")))
	do(b, chromedp.KeyEvent(kb.Escape))
	b.await(timeout, allOf("!"+hasPanel, rowOf("order/key1")+".contains(document.activeElement)"))
	b.want("!" + rowOf("order/key2"))

	do(b, chromedp.KeyEvent("/"))
	b.await(timeout, rowOf("order/key2"))
}

func opensAFeatureByKeyboard(t *testing.T, s scene) {
	s.insertFeature(t, 7, 13.405, 52.52)
	b := s.visit(t, "#map")
	b.await(timeout, allOf(shows("The last 1 event with a place"), "document.querySelector('.leaflet-control-zoom')"))
	b.tabTo("e.matches('summary')")
	do(b, chromedp.KeyEvent(kb.Enter))
	b.await(timeout, shows("features/7"))
	do(b, chromedp.KeyEvent(kb.Tab+kb.Enter))
	b.await(timeout, allOf(panelShows("features/7"), focusInPanel))
	for _, pixels := range []int64{width, phoneWidth} {
		do(b, chromedp.EmulateViewport(pixels, height))
		b.screenshot(fmt.Sprint("feature-", pixels))
	}
	do(b, chromedp.KeyEvent(kb.Escape))
	b.await(timeout, allOf("!"+hasPanel, "document.activeElement.matches('.places button')"))
}

// visible returns the condition that the middle of an element is in the window, and that nothing covers it.
func visible(selector string) string {
	return fmt.Sprintf(`[document.querySelector(%q)].some((e) => {
		const box = e?.getBoundingClientRect();
		return e?.contains(document.elementFromPoint(box.x + box.width / 2, box.y + box.height / 2));
	})`, selector)
}

func keepsFieldAndResultVisibleOnAPhone(t *testing.T, s scene) {
	const field = "input[placeholder='order/1001']"
	s.insertOrder(t, "phone", "OrderPlaced", "{}")
	s.parkOrder(t, "phone", maxMessage)
	b := s.visit(t, "#events")
	do(b, chromedp.EmulateViewport(phoneWidth, 664))
	back := func(view string) {
		b.run("history.back()")
		b.await(timeout, allOf("!"+hasPanel, fmt.Sprintf("location.hash === %q", view), visible(".rows tbody tr")))
	}

	do(b, chromedp.SendKeys(field, "order/phone"))
	b.await(timeout, panelShows("2 events of order/phone"))
	b.want(allOf(visible(field), visible(".panel .answer"), fmt.Sprintf("document.activeElement.matches(%q)", field)))
	b.screenshot("phone-aggregate")
	back("#events")

	b.open("Parked")
	do(b, chromedp.SendKeys("[data-search]", "order/phone"))
	b.await(timeout, allOf(rowOf("order/phone"), "document.querySelectorAll('.rows tbody tr').length === 1"))
	b.clickRow("order/phone")
	do(b, chromedp.Click(".panel .actions button:first-child"))
	do(b, chromedp.Click("dialog .solid"))
	b.await(timeout, allOf(shows("was refused"), visible(".outcome"), visible(".panel .answer"), focusInPanel))
	b.screenshot("phone-retry")
	back("#parked?q=order%2Fphone")
}
