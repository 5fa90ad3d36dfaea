package deliver

import (
	"bufio"
	"bytes"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/textproto"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"

	"github.com/tidegate-cdc/tidegate/internal/process/receiver"
)

func withHeaders(arguments ...string) Options {
	o := defaultOptions()
	o.Headers = arguments
	return o
}

// headerFile returns the argument for a new file.
func headerFile(t *testing.T, text string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "headers")
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return "@" + path
}

func TestExtraHeadersArriveWithEventsAndProbes(t *testing.T) {
	want := http.Header{"X-Key": {"a: b, c;", "2"}, "Authorization": {"Basic YTpi"}, "User-Agent": {"shop"}, "X-Empty": {""}}
	server := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		if r.Host != "app.example" {
			t.Errorf("%s has the host %s", r.Method, r.Host)
		}
		for name, values := range want {
			if !reflect.DeepEqual(r.Header[name], values) {
				t.Errorf("%s has %s: %q, want %q", r.Method, name, r.Header[name], values)
			}
		}
	}))
	defer server.Close()

	file := headerFile(t, "\uFEFFx-key:2\r\n\r\n# the proxy\r\n  Authorization: Basic YTpi \r\nUser-Agent: shop")
	o := withHeaders("X-Key: a: b, c;", file, "host: app.example", "X-Empty;")
	o.URL, o.HealthPath = server.URL, "/up"
	a := mustApplication(t, o)

	for _, r := range []reply{a.post(t.Context(), anyEvent), a.probe(t.Context())} {
		if r.kind != accepted {
			t.Error(r.reason)
		}
	}
}

func TestHeaderFileMayBeUTF16(t *testing.T) {
	header, path := http.Header{}, strings.TrimPrefix(headerFile(t, "\xff\xfeA\x00:\x00b\x00\r\x00\n\x00"), "@")
	if err := addHeaderFile(header, path); err != nil || header.Get("A") != "b" {
		t.Errorf("got %v and %v, want A: b", header, err)
	}
}

func TestWrongHeaderIsRefusedWithoutQuotingIt(t *testing.T) {
	for argument, want := range map[string]string{
		"":                       "number 2: write a header as",
		"s3cret":                 "write a header as",
		"Bearer s3cret: a":       "write a header as",
		"'A: s3cret'":            "remove the quotes",
		"s3cret: ":               "value is missing",
		"A: s3cret\r\nB: b":      "line break",
		"nats_msg_id: s3cret":    "Nats-Msg-Id, which belongs to the event",
		"content-length: s3cret": "transport",
		"Host: https://s3cret/":  "write Host",
		"user-agent: s3cret":     "only once",
		"Authorization: s3cret":  "or a token",
		"@/missing/s3cret":       "no such file",
		"@" + t.TempDir():        "directory",

		headerFile(t, "A: a\n\ns3cret"):                     "line 3",
		headerFile(t, "\r\n"):                               "empty",
		headerFile(t, "A: s3cret\xe4"):                      "UTF-8",
		headerFile(t, strings.Repeat("a", maxHeaderFile+1)): "larger",
	} {
		o := withHeaders("User-Agent: shop", argument)
		o.Token = "token"
		_, err := NewApplication(o)
		if got := fmt.Sprint(err); !strings.Contains(got, want) || strings.Contains(got, "s3cret") {
			t.Errorf("%q: the error is %q, want %q in it", argument, got, want)
		}
	}
}

func FuzzHeaderLines(f *testing.F) {
	for _, name := range []string{"X-Key", "ce-id", "Tidegate-Version", "content-type", "traceparent", "tracestate", "Event-Subject", "Event-Header-A"} {
		f.Add("A: b\r\n\n#\nC;\n" + name + ": d")
	}
	f.Fuzz(func(t *testing.T, text string) {
		header := http.Header{}
		if addHeaderLines(header, text) != nil {
			return
		}

		var wire bytes.Buffer
		_ = header.Write(&wire)
		wire.WriteString("\r\n")
		arrived, err := textproto.NewReader(bufio.NewReader(&wire)).ReadMIMEHeader()
		if err != nil || !reflect.DeepEqual(http.Header(arrived), header) {
			t.Errorf("%q arrives as %q: %v", header, arrived, err)
		}

		for name := range requestHeader(&receiver.Event{Header: header}) {
			if header[name] != nil {
				t.Errorf("%s replaces a header of an event", name)
			}
		}
		excerpt(text, headerSecrets(header)) // must end, whatever the values are
	})
}
