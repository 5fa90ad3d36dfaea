package console_test

import (
	"fmt"
	"syscall"
	"testing"
	"time"

	"github.com/chromedp/chromedp"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

func showsAndCopiesTheStoredDigits(t *testing.T, s scene) {
	s.insertOrder(t, "digits", "OrderPaid", `{"net": 19.90, "sum": 1234567890.123456789, "note": "a, \"b\": {[c", "lines": [[], {}, 1.0]}`)
	b := s.visit(t, "#events")
	b.clickRow("order/digits")
	b.await(timeout, panelShows("Yes, it was published"))
	const laidOut = `{
  "net": 19.90,
  "sum": 1234567890.123456789,
  "note": "a, \"b\": {[c",
  "lines": [
    [],
    {},
    1.0
  ]
}`
	b.want(panelShows(laidOut))
	b.screenshot("event")

	b.run("navigator.clipboard.writeText = async (text) => window.copied = text")
	do(b, chromedp.Click(byName("Copy the body")))
	b.await(timeout, "window.copied")
	b.want(fmt.Sprintf("copied === %q", testkit.Value[string](t, s.url, "SELECT payload::text FROM outbox WHERE aggregate_id = 'digits'")))
}

func findsOnlyTheNamedAggregate(t *testing.T, s scene) {
	for _, id := range []string{"265", "2"} {
		s.insertOrder(t, id, "OrderPlaced", "{}")
		s.parkOrder(t, id, maxMessage)
	}
	for _, view := range []string{"#events?aggregate=", "#events?q=", "#parked?q="} {
		b := s.visit(t, view+"order/2")
		b.await(timeout, rowOf("order/2"))
		b.want("!" + rowOf("order/265"))
		b.run(fmt.Sprintf("location.hash = %q", view+"order/")) // a part still finds both
		b.await(timeout, allOf(rowOf("order/2"), rowOf("order/265")))
	}
}

func cutsALargeValue(t *testing.T, s scene) {
	s.parkOrder(t, "large", 2<<20)
	b := s.visit(t, "#parked")
	b.clickRow("order/large")
	b.await(timeout, panelShows("xxx"))
	b.want(allOf(hasPanel+".scrollHeight < 3000", panelShows("x…"), matches(`tidegate parked show \d+ --full`)))
	b.screenshot("large-value")
}

func saysThatAnAreaCannotBeRead(t *testing.T, s scene) {
	const message = "The area in this page's address cannot be read"
	b := s.visit(t, "#map?area=foo&at=a,b,3")
	b.await(timeout, allOf(shows(message), "document.querySelector('.leaflet-control-zoom')"))
	b.screenshot("no-area")
	b.run("location.hash = 'map?area=13.3,52.4;13.4,52.4;13.4,52.5'")
	b.await(timeout, allOf(panelShows("receives every event"), "!"+shows(message)))
}

func showsTheTimeOfYesterdaysEvents(t *testing.T, s scene) {
	s.insertOrder(t, "yesterday", "OrderPaid", "{}")
	b := s.visit(t, "")
	b.run("window.Date = class extends Date { constructor(at = Date.now() + 86400e3) { super(at) } }")
	b.open("Events")
	b.await(timeout, rowOf("order/yesterday"))
	cell := rowOf("order/yesterday") + ".cells[0]"
	for _, pixels := range []int64{width, phoneWidth} {
		do(b, chromedp.EmulateViewport(pixels, height))
		b.want(fmt.Sprintf(`/^\d+ \w+, \d\d:\d\d:\d\d$/.test(%[1]s.innerText) && %[1]s.scrollWidth <= %[1]s.clientWidth`, cell))
		b.screenshot(fmt.Sprint("yesterday-", pixels))
	}
}

func marksWhereEventsAreLeftOut(t *testing.T, s scene) {
	js := s.nats.JetStream(t)
	b := s.visit(t, "#events?type=Counted")
	s.insertOrder(t, "n1", "Counted", "{}")
	b.await(timeout, rowOf("order/n1"))
	stored, err := js.Publish(t.Context(), "outbox.of.another.publisher", nil)
	if err != nil {
		t.Fatal(err)
	}
	s.insertOrder(t, "n2", "Counted", "{}")
	b.await(timeout, rowOf("order/n2"))
	b.want("!" + shows("left out"))

	s.console.Signal(t, syscall.SIGSTOP)
	defer s.console.Signal(t, syscall.SIGCONT)
	testkit.Exec(t, s.url, "SELECT tidegate.emit('order', 'n' || n, 'Counted', '{}') FROM generate_series(3, 100) n")
	testkit.Eventually(t, time.Minute, func() bool {
		stream, err := js.Stream(t.Context(), "OUTBOX")
		return err == nil && stream.CachedInfo().State.LastSeq >= stored.Sequence+99
	}, "the events are stored")
	s.console.Signal(t, syscall.SIGCONT)
	b.await(timeout, rowOf("order/n100"))

	// Counting down through the rows and the marks arrives at each row's number.
	b.want(allOf(shows("left out here"), `[...document.querySelectorAll('.events tbody tr')].reduce((next, row) => {
		const [, gap, n] = /Up to (\d+)|order\/n(\d+)/.exec(row.innerText);
		return gap ? next - gap : n == next ? next - 1 : NaN;
	}, 100) === 0`))
	for _, pixels := range []int64{width, phoneWidth} {
		do(b, chromedp.EmulateViewport(pixels, height))
		b.screenshot(fmt.Sprint("left-out-", pixels))
	}
}
