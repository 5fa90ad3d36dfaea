package console_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/chromedp/chromedp"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

// openDemo starts a demo that runs until the test ends, and opens its console.
func openDemo(t *testing.T, source string) *browser {
	t.Helper()
	demo := testkit.PlainBinary(t).Start(t, testkit.Call{Args: []string{"demo", "--duration", "0", "--source", source}})
	return openBrowser(t, printedAddress(t, demo))
}

// matches returns the condition that the text of the view matches a regular expression.
func matches(pattern string) string {
	return fmt.Sprintf("new RegExp(%q).test(document.querySelector('main').innerText)", pattern)
}

func allOf(conditions ...string) string {
	return strings.Join(conditions, " && ")
}

// bothChartsHaveALine looks for blue or green pixels. Grid and labels are grey.
const bothChartsHaveALine = `[...document.querySelectorAll('.chart canvas')].filter((canvas) => {
	const pixels = canvas.getContext('2d').getImageData(0, 0, canvas.width, canvas.height).data;
	for (let i = 0; i < pixels.length; i += 4) {
		const red = pixels[i], green = pixels[i + 1], opacity = pixels[i + 3];
		if (opacity > 128 && green > red + 50) return true;
	}
	return false;
}).length === 2`

// Conditions on the overview of the demo.
var (
	showsTraffic = allOf(
		"document.querySelector('.verdict.ok')",
		bothChartsHaveALine,
		matches(`Events per second\s+[1-9]`),
	)
	showsLatency   = matches(`p99 \d`)
	showsConsumer  = allOf(shows("audit-log"), shows("no consumer is late or failing"))
	showsNoBacklog = allOf(matches(`\b0 rows\s+unpublished`), matches(`\b0\s+behind`))
	showsEvidence  = allOf(
		matches(`public\.outbox\s+\d+ new rows were found in the stream`),
		matches(`public\.feature_outbox\s+\d+ new rows were found in the stream`),
	)
)

const (
	fitsHeight = "document.querySelector('.overview').scrollHeight <= document.querySelector('.overview').clientHeight"
	fitsWidth  = "document.querySelector('.overview').scrollWidth <= innerWidth"
)

func TestDemoFillsTheOverview(t *testing.T) {
	testkit.Long(t)
	for source, filled := range map[string]string{
		"wal":  allOf(showsTraffic, showsLatency, showsConsumer, showsEvidence),
		"poll": allOf(showsTraffic, showsConsumer, "!"+matches("in flight"), "!document.querySelector('.arrow.moving')"),
	} {
		t.Run(source, func(t *testing.T) {
			b := openDemo(t, source)
			do(b, chromedp.EmulateViewport(1280, 720))
			t.Logf("filled after %v", b.await(timeout, allOf(filled, fitsHeight)))
			b.screenshot("demo-" + source)

			b.open("Consumers")
			b.await(timeout, allOf(showsConsumer, matches(`audit-log\s+jetstream\s+OUTBOX\s+running`)))

			do(b, chromedp.EmulateViewport(390, 1500))
			b.open("Overview")
			b.await(timeout, allOf(filled, fitsWidth))
			b.screenshot("demo-" + source + "-phone")
		})
	}
}
