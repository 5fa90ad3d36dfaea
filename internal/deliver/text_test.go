package deliver

import (
	"net/url"
	"regexp"
	"strings"
	"testing"
	"unicode"
	"unicode/utf8"

	"github.com/tidegate-cdc/tidegate/internal/process/receiver"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

var passesNginx = regexp.MustCompile(`^[A-Za-z0-9-]*$`)

func TestHeaderNamesStayDifferentAndPassNginx(t *testing.T) {
	const alphabet = "a5F-_. "
	seen := map[string]string{}
	for names := []string{""}; len(names[0]) <= testkit.Repeats(5, 6); {
		var longer []string
		for _, name := range names {
			field := strings.ToLower(encodeName(name))
			if other, taken := seen[field]; taken || !passesNginx.MatchString(field) {
				t.Fatalf("%q becomes %q, as does %q", name, field, other)
			}
			seen[field] = name
			for _, next := range alphabet {
				longer = append(longer, name+string(next))
			}
		}
		names = longer
	}
}

func TestRequestHeaders(t *testing.T) {
	e := &receiver.Event{ID: "a/b/1", Subject: "outbox.a", Header: map[string][]string{
		"tenant_id": {"1"}, "tenant-id": {"2"}, "app.version": {"3"}, "Region": {"4"}, "region": {"5"}, "Nats-Rollup": {"all"},
		"ce-id": {"a b"}, "ce-datacontenttype": {"text/plain"},
	}}
	want := map[string]string{
		"Event-Header-Tenant--Id": "1", "Event-Header-Tenant-Id": "2", "Event-Header-App---Version": "3", "Event-Header-Region": "4",
		"Event-Header-" + escapeName("region"): "5", "Ce-Id": "a%20b", "Content-Type": "text/plain", "Nats-Msg-Id": e.ID, "Event-Subject": e.Subject,
	}
	got := requestHeader(e)
	for name, value := range want {
		if strings.Join(got.Values(name), ",") != value || len(got) != len(want) {
			t.Errorf("want %s: %s, and %d headers: %v", name, value, len(want), got)
		}
	}
}

func TestExcerptIsTheGistOfAnAnswer(t *testing.T) {
	const token = `s3/cr&t<"`
	secrets := append(querySecrets(&url.URL{RawQuery: "v=1&key=long-enough"}), token)
	for text, want := range map[string]string{
		"no such\r\n  order": "no such order",
		"a < b":              "a < b",
		"\x1b[2J\u202e\xff":  "[2J ?",

		"<!DOCTYPE html><title>KeyError\n at /events</title><style>a{}</style><pre class=x>&#x27;total&#x27;</pre>": "KeyError at /events: 'total'",
		"<html><script>alert(1)</script><p>Back <b>soon</b></p>":                                                    "Back soon",

		"Bearer " + token:                         "Bearer [hidden]",
		`{"token": "s3\/cr&t<\""}`:                `{"token": "[hidden]"}`,
		"<h1>s3/cr&amp;t&lt;&quot;</h1>":          "[hidden]",
		"key long-enough, version 1":              "key [hidden], version 1",
		"connect to postgres://app:pw@db/app":     "connect to postgres://app:[hidden]@db/app",
		"host=db password='a b' user=app":         "host=db password=[hidden] user=app",
		strings.Repeat("ü", maxExcerpt-3) + token: strings.Repeat("ü", maxExcerpt-3) + "[h…",
	} {
		if got := excerpt(text, secrets); got != want {
			t.Errorf("%q becomes %q, want %q", text, got, want)
		}
	}
}

func FuzzExcerpt(f *testing.F) {
	const token = "s3cret-token"
	f.Add("<html><title>a", "</title>\x1b")
	f.Fuzz(func(t *testing.T, before, after string) {
		got := excerpt(before+token+after, []string{token})
		isPlain := utf8.ValidString(got) && !strings.ContainsFunc(got, func(r rune) bool { return !unicode.IsGraphic(r) })
		if !isPlain || strings.Contains(got, token) || utf8.RuneCountInString(got) > maxExcerpt {
			t.Errorf("the excerpt is %q", got)
		}
	})
}

func TestPlusSurvivesEveryDecoderAndStaysInTheContentType(t *testing.T) {
	const value, mediaType = "+49 1%2B", "application/geo+json"
	for _, typeHeader := range []string{"Content-Type", "ce-datacontenttype"} {
		header := requestHeader(&receiver.Event{ID: value, Subject: value, Header: map[string][]string{
			"Tidegate-Aggregate-Id": {value}, "ce-subject": {value}, "phone": {value}, typeHeader: {mediaType},
		}})
		if got := header.Get("Content-Type"); got != mediaType {
			t.Errorf("%s arrives as %q", typeHeader, got)
		}

		header.Del("Content-Type")
		for name := range header {
			for _, decode := range []func(string) (string, error){url.PathUnescape, url.QueryUnescape} {
				if got, err := decode(header.Get(name)); got != value || err != nil {
					t.Errorf("%s is decoded as %q (%v)", name, got, err)
				}
			}
		}
	}
}
