package console_test

import (
	"cmp"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/chromedp/chromedp"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

// The window is small, so that its text can be read in the column of a README.
const (
	pictureWidth  = 1200
	pictureHeight = 675
)

// TestPicturesOfTheManual takes the pictures of docs/images. It keeps them only if MANUAL_IMAGES names a folder, as make screenshots does.
func TestPicturesOfTheManual(t *testing.T) {
	testkit.Long(t)
	b := openDemo(t, "wal")

	do(b, chromedp.EmulateViewport(pictureWidth, pictureHeight, chromedp.EmulateScale(1.5)))
	b.setColorScheme("light")
	// 6,000 messages take over a minute. By then the chart shows that PostgreSQL releases the retained WAL again and again.
	b.await(3*time.Minute, matches(`\b([6-9]|\d\d)\D?\d{3} in OUTBOX`))
	overview := b.pictureWhile(allOf(showsTraffic, showsLatency, showsConsumer, showsEvidence, showsNoBacklog, fitsHeight))

	do(b, chromedp.EmulateViewport(pictureWidth, pictureHeight))
	b.setColorScheme("dark")
	do(b, chromedp.Evaluate[string](`location.hash = "#map?at=20,10,2"`)) // the whole world, wherever the events are
	world := b.pictureWhile(allOf(matches(`The last \d\D?\d{2,} events with a place`), "document.querySelector('.leaflet-control-zoom')"))

	folder := cmp.Or(os.Getenv("MANUAL_IMAGES"), t.TempDir())
	for name, picture := range map[string][]byte{"console-overview-light.png": overview, "console-map-dark.png": world} {
		if err := os.WriteFile(filepath.Join(folder, name), picture, 0o644); err != nil {
			t.Error(err)
		}
	}
}

// pictureWhile returns a picture of the page. The condition holds both before and after it is taken.
func (b *browser) pictureWhile(condition string) (picture []byte) {
	b.Helper()
	testkit.Eventually(b, time.Minute, func() bool {
		b.await(timeout, condition)
		picture = do(b, chromedp.CaptureScreenshot())
		return b.eval(condition)
	}, "%s", condition)
	return picture
}
