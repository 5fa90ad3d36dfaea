package deliver

import (
	"log/slog"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

func TestOnlyAWebPageCausesAWarning(t *testing.T) {
	pages := []string{
		"<!doctype html><div id=root></div>", "\uFEFF\n<!-- built\ntoday -->\n<HTML lang=en>", `<?xml version="1.0"?><!DOCTYPE html PUBLIC "a">`,
		phpException, "ok" + phpException, "\nParse error: syntax error in a.php",
	}
	others := []string{
		"", "ok", "<p>ok</p>", "<h1>OK</h1>", `<?xml version="1.0"?><header/>`,
		`{"echo": "<html><br />\n<b>Fatal error</b>: a"}`, "<br />\n<b>Deprecated</b>: a<br />\nok",
	}
	for want, bodies := range map[int64][]string{1: pages, 0: others} {
		for _, body := range bodies {
			a := answeringHTML(t, defaultOptions(), http.StatusOK, body)
			a.probe(t.Context()) // A probe may get a page.
			if r := a.post(t.Context(), anyEvent); r.kind != accepted || a.pages.seen.Count != want {
				t.Errorf("%q: got %+v and %+v, want %d pages", body, r, a.pages.seen, want)
			}
		}
	}
}

func TestWebPagesAreLoggedOnceAMinute(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log strings.Builder
		a := answeringHTML(t, withHeaders("X-Key: s3cret"), http.StatusOK, "<html><title>Sign in, s3cret</title>")
		a.pages.log = slog.New(slog.NewTextHandler(&log, nil))

		seconds := time.Tick(time.Second)
		for range 90 {
			a.post(t.Context(), anyEvent)
			<-seconds
		}
		if strings.Count(log.String(), "Sign in, [hidden]") != 2 || a.pages.seen.Count != 90 {
			t.Errorf("%d pages are counted, and the log is:\n%s", a.pages.seen.Count, &log)
		}
	})
}
