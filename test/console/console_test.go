package console_test

import (
	"fmt"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/chromedp/chromedp"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

// byName finds a link, button or box by its accessible name. An open dialog hides all others.
func byName(name string) chromedp.JSPath {
	return chromedp.JSPath(fmt.Sprintf(`[...(document.querySelector("dialog[open]") ?? document).querySelectorAll("a, button, input")]
		.find((e) => (e.ariaLabel ?? e.innerText).trim() === %q)`, name))
}

// open opens one of the five views.
func (b *browser) open(view string) {
	b.Helper()
	do(b, chromedp.Click(fmt.Sprintf("nav a[href='#%s']", strings.ToLower(view))))
	b.await(timeout, fmt.Sprintf("document.querySelector('main').ariaLabel === %q", view))
}

// shows returns the condition that the view has a text.
func shows(text string) string {
	return fmt.Sprintf("document.querySelector('main').innerText.includes(%q)", text)
}

func TestEventAppearsWithinASecond(t *testing.T) {
	testkit.Long(t)
	s := newSystem(t)
	b := openBrowser(t, s.address)
	b.open("Events")
	b.await(timeout, shows("Live"))
	s.insertOrder(t, "1001", "OrderPaid", `{"total": 12}`)
	t.Logf("in the list after %v", b.await(time.Second, shows("order/1001")))
	b.open("Map")
	b.await(timeout, shows("No event with a place yet"))
	s.insertFeature(t, 7, 13.405, 52.52)
	t.Logf("on the map after %v", b.await(time.Second, shows("The last 1 event with a place")))
	do(b, chromedp.Click(`[aria-label="Map of events"]`)) // the map shows the first event in its middle
	b.await(timeout, shows("features/7"))
}

func TestParkedRowIsRetriedFromThePage(t *testing.T) {
	s := newSystem(t)
	s.insertOrder(t, "1001", "OrderPaid", `"`+strings.Repeat("x", maxMessage)+`"`)
	b := openBrowser(t, s.address)
	b.open("Parked")
	b.await(timeout, shows("order/1001"))
	s.limitMessages(t, 10*maxMessage)
	do(b, chromedp.Click(`input[aria-label^="Select row "]`))
	do(b, chromedp.Click(byName("Retry 1")))
	do(b, chromedp.Click(byName("Retry")))
	b.await(timeout, shows("No row is parked")+" && "+shows("1 row published"))
}

func TestOverviewTellsParkedRowsFromWaitingOnes(t *testing.T) {
	testkit.Long(t)
	s := newSystem(t)
	s.insertOrder(t, "1001", "OrderPaid", `"`+strings.Repeat("x", maxMessage)+`"`)
	s.insertOrder(t, "1001", "OrderSent", `{}`)
	b := openBrowser(t, s.address)
	b.await(timeout, shows("1 row is parked, and 1 waits behind it")+` && /\b1\s*parked by the bridge, 1 waiting/.test(document.querySelector('main').innerText)`)
}

func TestShopSeesNoMapButItsRateAndAnOrdersEvents(t *testing.T) {
	s := newSystemWith(t, regexp.MustCompile(`.*kind: feature.*\n`).ReplaceAllString(config, ""))
	s.insertOrder(t, "4711", "OrderPlaced", `{}`)
	s.insertOrder(t, "4711", "OrderScanned", `"`+strings.Repeat("x", maxMessage)+`"`)
	b := openBrowser(t, s.address)
	b.await(timeout, `/Events per second\s*0\.02/i.test(document.querySelector('main').innerText) && !document.querySelector("nav a[href='#map']")`)
	for _, query := range []string{"q=order/4711", "aggregate=order/4711"} {
		b.open("Overview")
		b.await(timeout, fmt.Sprintf("(location.hash = %q) !== ''", "#events?"+query))
		b.await(timeout, shows("2 events of order/4711")+" && "+shows("Show the parked row")+" && "+shows("sequences 1 to 1, all subjects"))
	}
}

func TestOverviewShowsCauseAndCommandWhenNATSIsDown(t *testing.T) {
	testkit.Long(t)
	s := newSystem(t)
	b := openBrowser(t, s.address)
	b.await(timeout, shows("Events are being published"))
	s.nats.Stop(t)
	b.await(timeout, shows("NATS cannot be reached")+" && [...document.querySelectorAll('main code')].some((code) => code.innerText.startsWith('tidegate '))")
	s.nats.Start(t)
	b.await(time.Minute, shows("Events are being published"))
}

func TestEventsAreNotLiveDuringAnOutage(t *testing.T) {
	testkit.Long(t)
	s := newSystem(t)
	b := openBrowser(t, s.address)
	b.open("Events")
	for _, outage := range []struct {
		text       string
		begin, end func()
	}{
		{"NATS cannot be reached", func() { s.nats.Signal(t, syscall.SIGSTOP) }, func() { s.nats.Signal(t, syscall.SIGCONT) }},
		{"NATS cannot be reached", func() { s.nats.Stop(t) }, func() { s.nats.Start(t) }},
		{"the console cannot be reached", func() { s.console.Signal(t, syscall.SIGSTOP) }, func() { s.console.Signal(t, syscall.SIGCONT) }},
	} {
		b.await(time.Minute, shows("Live"))
		outage.begin()
		b.await(time.Minute, shows(outage.text)+" && !"+shows("Live"))
		outage.end()
	}
	b.await(time.Minute, shows("Live"))
}

// hostile would open a dialog, and send a request to another host, if the page took it for markup.
const hostile = `<script>alert(1)</script><img src="http://attacker.example/" onerror="alert(2)">`

func TestEventContentIsNeverRenderedAsHTML(t *testing.T) {
	testkit.Long(t)
	s := newSystem(t)
	payload := strings.ReplaceAll(`{"note": "`+strings.ReplaceAll(hostile, `"`, `\"`)+`"}`, "\n", "")
	s.insertOrder(t, "1001", hostile, payload)
	s.insertOrder(t, "1002", hostile, strings.Replace(payload, `"note"`, `"`+strings.Repeat("x", maxMessage)+`"`, 1))
	b := openBrowser(t, s.address)
	harmless := " && !document.querySelector('main img, main script, main [onerror]')"
	b.open("Events")
	b.await(timeout, shows(hostile)+harmless)
	do(b, chromedp.Click("main tbody tr", chromedp.AtLeast(1)))
	b.await(timeout, shows(`"note"`)+harmless)
	b.open("Parked")
	b.await(timeout, shows("order/1002")+harmless)
	do(b, chromedp.Click("main tbody button"))
	b.await(timeout, shows(hostile)+harmless)
}

// maxPageSize is the most that the page may weigh before the map is opened, in bytes as compressed.
const maxPageSize = 400_000

func TestPageSizeIsLimited(t *testing.T) {
	b := openBrowser(t, newSystem(t).address)
	for _, view := range []string{"Events", "Parked", "Checks", "Overview"} {
		b.open(view)
	}
	weight := b.bytesReceived()
	t.Logf("%d bytes before the map is opened", weight)
	if weight < 10_000 || weight > maxPageSize {
		t.Errorf("the page weighs %d bytes, at most %d are allowed", weight, maxPageSize)
	}
	b.open("Map")
	b.await(timeout, "!"+shows("Loading the map"))
	t.Logf("%d bytes with the map", b.bytesReceived())
}
