package deliver

import (
	"fmt"
	"net/http"
	"runtime"
	"strings"
	"testing"
)

const phpException = "<br />\n<b>Fatal error</b>:  Uncaught Exception: no total in /app/index.php:3\nStack trace:\n#0 {main}\n  thrown in <b>/app/index.php</b>"

func TestReasonNamesTheExceptionOfAnErrorPage(t *testing.T) {
	const (
		rails   = "<!DOCTYPE html><title>Action Controller: Exception caught</title><header><h1>\n KeyError\n in HooksController#create\n</h1></header>"
		source  = `<pre class="line_numbers"><span>209</span></pre>`
		spring  = "<html><body><h1>Whitelabel Error Page</h1><p>No mapping</p><div id='created'>Mon</div><div>(type=Internal Server Error, status=500).</div>"
		ofRails = "KeyError in HooksController#create: no total"
		ofPHP   = "Fatal error: Uncaught Exception: no total in /app/index.php:3"
	)
	laravel := "<!DOCTYPE html><title>Shop</title><style>" + strings.Repeat("a{}", 30_000) + "</style>"

	for name, c := range map[string]struct{ page, want string }{
		"Rails":           {rails + `<div class="exception-message"><div class="message">no total</div></div>` + source, ofRails},
		"Rails 5":         {rails + "<h2>no total</h2>" + source, ofRails},
		"Rails, template": {rails + "<p>Showing a.erb</p><pre><code>no total</code></pre>" + source, ofRails},

		"Django":       {"<!DOCTYPE html><title>KeyError\n  at /e</title><h1>KeyError\n at /e</h1><pre>&#x27;total&#x27;</pre>", "KeyError at /e: 'total'"},
		"Django, CSRF": {"<html><h1>Forbidden</h1><p>Aborted.</p><p>Reason given for failure:</p>\n<pre>No cookie.</pre>", "No cookie."},
		"Flask":        {"<!doctype html><title>KeyError: 1 // Debugger</title><h1>KeyError</h1><p>KeyError: 1</p>" + source, "KeyError: 1 // Debugger"},
		"Flask, abort": {"<!doctype html><title>500 Internal Server Error</title><h1>Internal Server Error</h1><p>no total</p>", "no total"},
		"Express":      {"<!DOCTYPE html><title>Error</title><pre>TypeError: no total<br> &nbsp;at app.js:3</pre>", "TypeError: no total"},

		"Spring":        {spring + "<div>no total</div>", "no total"},
		"Spring, trace": {spring + "<div>no total</div><div style='a'>java.lang.Error: no total\n\tat a.B</div>", "java.lang.Error: no total"},
		"Tomcat":        {"<!doctype html><h1>HTTP Status 500</h1><p><b>Type</b> Report</p><p><b>Message</b> no total</p>", "no total"},

		"Ignition":   {"<!doctype html><html>\n<!--\nApp\\Oops: no total in file /a.php on line 3\n#0 a->b()\n--><title>no total</title>", `App\Oops: no total`},
		"Laravel 11": {laravel + `<span class="hidden text-red-500">Oops</span><div class="font-semibold">no total</div>`, "Oops: no total"},
		"Laravel 12": {laravel + `<p>Copy</p><h1 class="a">Oops</h1><p class="b">no total</p>`, "Shop: Oops: no total"},
		"Symfony":    {"<!-- no total (500) -->\n<!DOCTYPE html><title>no total (500)</title>", "no total (500)"},

		"PHP":               {phpException, ofPHP},
		"PHP, after output": {"<html><title>Shop</title><br />\n<b>Warning</b>: no key<br />\n" + phpException, ofPHP},
		"PHP, as text":      {"ok\n" + ofPHP + "\nStack trace:", ofPHP},
		"Xdebug":            {"<br />\n<font><table>\n<tr><th><span>( ! )</span> " + ofPHP + "</th></tr>\n", ofPHP},

		"unclosed paragraph": {"<html><h1>Oops</h1><p>no <b>total<div>Home</div>", "Oops: no total"},
		"drawing":            {"<html><svg><title>Logo</title><path/></svg><noscript><h1>Oops</h1></noscript>", "Oops"},
		"deep":               {strings.Repeat("<div>", 1000) + "<script>a()</script>no total", "no total"},

		"endless style": {"<html>Sorry<style>" + strings.Repeat("a", maxAnswer), "Sorry"},
	} {
		a := answeringHTML(t, defaultOptions(), http.StatusInternalServerError, c.page)
		if got := a.post(t.Context(), anyEvent).quoted; got != "POST got 500 Internal Server Error: "+c.want {
			t.Errorf("%s: the reason is %q, want %q after the status", name, got, c.want)
		}
	}
}

func TestReadingAPageTakesLittleMemoryWhateverItsShape(t *testing.T) {
	var unclosed, attributes strings.Builder
	for i := range 400 {
		fmt.Fprintf(&unclosed, "<b id=%d>", i)
		fmt.Fprintf(&attributes, " a%d", i)
	}

	for name, page := range map[string]string{
		"unclosed elements": "<p>" + unclosed.String() + strings.Repeat("<p>x", 2000),
		"many attributes":   "<p><b" + attributes.String() + ">" + strings.Repeat("<p>x", 5000),
		"stray end tags":    "<p>" + strings.Repeat("x</a>", maxAnswer/5),
		"many paragraphs":   strings.Repeat("<p>x", maxAnswer/4),
	} {
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		got := excerpt("<h1>no total</h1>"+page, nil)
		runtime.ReadMemStats(&after)
		if used := (after.TotalAlloc - before.TotalAlloc) >> 20; used > 16 || !strings.HasPrefix(got, "no total") {
			t.Errorf("%s: %d MiB were allocated for the excerpt %q", name, used, got)
		}
	}
}
