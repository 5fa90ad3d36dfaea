package console_test

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/chromedp/cdproto/emulation"
	"github.com/chromedp/chromedp"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

var views = []string{"Events", "Map", "Checks", "Overview", "Parked"}

// setColorScheme makes the page light or dark.
func (b *browser) setColorScheme(scheme string) {
	b.Helper()
	if _, err := chromedp.Call(b.ctx, emulation.SetEmulatedMedia, emulation.SetEmulatedMediaParams{
		Features: []*emulation.MediaFeature{{Name: "prefers-color-scheme", Value: scheme}},
	}); err != nil {
		b.Fatal(err)
	}
}

// TestDemoShowsEveryView opens the address that the demo prints. SCREENSHOTS names a folder for pictures of the views.
func TestDemoShowsEveryView(t *testing.T) {
	testkit.Long(t)
	demo := testkit.PlainBinary(t).Start(t, testkit.Call{Args: []string{"demo", "--duration", "0"}})
	b := openBrowser(t, printedAddress(t, demo))
	url := regexp.MustCompile(`DATABASE_URL='([^']+)'`).FindStringSubmatch(demo.Log())[1]
	ready := map[string]string{
		"Events":   "document.querySelectorAll('main tbody tr').length > 30",
		"Map":      "/The last \\d{2,} events/.test(document.querySelector('main').innerText)",
		"Checks":   shows("checked at"),
		"Overview": shows("public.bikes"),
		"Parked":   shows("order/unpublishable"),
	}
	for _, scheme := range []string{"light", "dark"} {
		b.setColorScheme(scheme)
		for _, view := range views {
			if view == "Parked" {
				testkit.Exec(t, url, `INSERT INTO outbox (aggregate_type, aggregate_id, event_type, payload, headers)
					VALUES ('order', 'unpublishable', 'OrderPaid', '{"total": 12}', '{"Nats-Rollup": "all"}')`)
			}
			b.open(view)
			b.await(time.Minute, ready[view])
			b.screenshot(strings.ToLower(view) + "-" + scheme)
		}
	}
}

// screenshot takes a picture of the page, and writes it if SCREENSHOTS names a folder.
func (b *browser) screenshot(name string) {
	b.Helper()
	picture := do(b, chromedp.CaptureScreenshot())
	if folder := os.Getenv("SCREENSHOTS"); folder != "" {
		if err := os.WriteFile(filepath.Join(folder, "console-"+name+".png"), picture, 0o644); err != nil {
			b.Error(err)
		}
	}
}
