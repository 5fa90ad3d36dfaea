package console_test

import (
	"fmt"
	"slices"
	"testing"

	"github.com/chromedp/cdproto/page"
	"github.com/chromedp/chromedp"
	"github.com/nats-io/nats.go"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

// recordLabels makes each canvas keep the texts of its last drawing. It also gives all samples the value of the variable sampled.
const recordLabels = `{
	const context = CanvasRenderingContext2D.prototype, {clearRect, fillText} = context, {parse} = JSON;
	context.clearRect = function (...args) { this.canvas.labels = []; clearRect.apply(this, args) };
	context.fillText = function (...args) { this.canvas.labels.push(args[0]); fillText.apply(this, args) };
	JSON.parse = (text) => parse(text, (_, v) => v?.at_ms ? {...v, rate: window.sampled ?? 0} : v);
}`

func TestAxesRepeatNoLabel(t *testing.T) {
	testkit.Long(t)
	b := openBrowser(t, newSystem(t).address)
	if _, err := chromedp.Call(b.ctx, page.AddScriptToEvaluateOnNewDocument, page.AddScriptToEvaluateOnNewDocumentParams{Source: recordLabels}); err != nil {
		t.Fatal(err)
	}
	do(b, chromedp.Reload())

	const labels = `document.querySelector('[aria-label^="Events per second"] canvas')?.labels`
	for _, rate := range []string{"0.02", "0.05", "2"} {
		b.eval("window.sampled = " + rate)
		b.await(timeout, fmt.Sprintf("%s?.includes(%q)", labels, rate))
		drawn := do(b, chromedp.Evaluate[[]string](labels))
		if len(slices.Compact(slices.Clone(drawn))) != len(drawn) {
			t.Errorf("at %s events/s, the labels are %q", rate, drawn)
		}
	}
}

func TestBadgesStayWholeBesideThePanel(t *testing.T) {
	testkit.Long(t)
	s := newSystem(t)
	b := openBrowser(t, s.address)
	b.open("Events")
	b.await(timeout, shows("Live"))
	const id = "0b6e9f0a-3c1d-4f53-9a75-2c4f8f0d7e11"
	if _, err := s.nats.JetStream(t).PublishMsg(t.Context(), &nats.Msg{Subject: "outbox.order.1", Header: nats.Header{
		nats.MsgIdHdr: {"app/public.outbox/" + id}, "Tidegate-Event-Type": {"OrderShippingAddressChanged"}, event.HeaderLate: {"initial"},
	}}); err != nil {
		t.Fatal(err)
	}
	do(b, chromedp.Click(".events tbody a"))

	const whole = `[...document.querySelectorAll('.tag')].some((e) => e.getBoundingClientRect().right <= e.closest('td').getBoundingClientRect().right)`
	for _, pixels := range []int64{1280, 1000, 780} {
		do(b, chromedp.EmulateViewport(pixels, height))
		b.await(timeout, allOf("document.querySelector('.panel')", whole))
		b.screenshot(fmt.Sprint("badge-", pixels))
	}
}
