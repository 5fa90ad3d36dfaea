package alert_test

import (
	"bytes"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"net/http"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/process/alert"
	"github.com/tidegate-cdc/tidegate/internal/testkit/chat"
)

const interval = 10 * time.Second

func start(t *testing.T, o alert.Options) *alert.Alerter {
	a := alert.New(o)
	go a.Run(t.Context())
	return a
}

// observe checks for a time. Each letter is a finding, which is critical if it is a capital. L and l are posted at once.
func observe(a *alert.Alerter, letters string, span time.Duration) {
	var findings []alert.Finding
	for _, letter := range strings.Split(letters, "") {
		f := alert.Finding{Key: strings.ToLower(letter), Level: alert.Critical, Title: letter, AtOnce: strings.EqualFold(letter, "l")}
		if f.Key == letter {
			f.Level = alert.Warning
		}
		findings = append(findings, f)
	}
	for range span / interval {
		a.Observe(findings)
		<-time.After(interval)
	}
}

// play observes a history such as "A:3m :10m", which is three minutes of the finding A, and ten good ones.
func play(a *alert.Alerter, history string) {
	for _, step := range strings.Fields(history) {
		letters, length, _ := strings.Cut(step, ":")
		span, _ := time.ParseDuration(length)
		observe(a, letters, span)
	}
}

func TestWhenMessagesArePosted(t *testing.T) {
	for name, c := range map[string]struct{ history, want string }{
		"a quiet night":            {":12h", ""},
		"a rolling restart":        {":1m A:40s :2m A:40s :2m A:30s :1h", ""},
		"a short warning":          {"a:14m :1h", ""},
		"a critical state":         {"A:10m :1h", "2 CRITICAL, 15 RESOLVED"},
		"a warning":                {"a:9h :1h", "15 WARNING, 545 RESOLVED"},
		"a reminder":               {"A:9h", "2 CRITICAL, 242 CRITICAL, 482 CRITICAL"},
		"a lost slot":              {":1m L:1h", "1 CRITICAL"},
		"a warning that is old":    {":1m l:1h", "1 WARNING"},
		"causes that take turns":   {"A:1m B:50s C:1m", "2 CRITICAL"},
		"a further cause":          {"A:10m AB:1m A:9m AC:10m ACL:1m", "2 CRITICAL, 22 CRITICAL, 30 CRITICAL"},
		"a cause returns":          {"A:10m AB:5m A:45m AB:5m", "2 CRITICAL, 12 CRITICAL, 62 CRITICAL"},
		"a further warning":        {"A:10m Ab:1h", "2 CRITICAL, 25 CRITICAL"},
		"a warning gets worse":     {"a:20m A:5m", "15 WARNING, 22 CRITICAL"},
		"a restart in a warning":   {"a:20m aB:1m a:1h", "15 WARNING"},
		"a warning is left":        {"Ab:10m b:20m :1h", "2 CRITICAL, 15 WARNING, 35 RESOLVED"},
		"a start after the outage": {"A:20m b:1m :1h", "2 CRITICAL, 25 RESOLVED"},
		"a restart loop":           {strings.Repeat("A:10s :1m50s ", 30), "10 CRITICAL"},
		"a relapse":                {"A:5m :10m A:5m :10m A:5m :3h A:5m :1h", "2 CRITICAL, 10 RESOLVED, 17 CRITICAL, 65 RESOLVED, 217 CRITICAL, 225 RESOLVED"},
	} {
		synctest.Test(t, func(t *testing.T) {
			room := chat.New(t)
			play(start(t, room.Options()), c.history)

			var got []string
			for _, p := range room.Posts() {
				word, _, _ := strings.Cut(p.Text, ":")
				got = append(got, fmt.Sprintf("%.0f %s", p.After.Minutes(), word))
			}
			if strings.Join(got, ", ") != c.want {
				t.Errorf("%s: posts at the minutes %q, want %s", name, got, c.want)
			}
		})
	}
}

func TestFlappingForAnHourPostsOneMessageToAHandful(t *testing.T) {
	for seed := range uint64(200) {
		synctest.Test(t, func(t *testing.T) {
			random := rand.New(rand.NewPCG(seed, 0))
			bad, good := interval*time.Duration(1+random.IntN(30)), interval*time.Duration(1+random.IntN(28))
			if bad > 3*time.Minute { // Each is an alert by itself, so the breaks may be long.
				good *= 4
			}

			room := chat.New(t)
			a := start(t, room.Options())
			for began := time.Now(); time.Since(began) < time.Hour; {
				observe(a, []string{"A", "B", "Ac"}[random.IntN(3)], bad)
				observe(a, "", good)
			}
			if n := len(room.Posts()); n < 1 || n > 5 {
				t.Errorf("%v bad and %v good: %d messages", bad, good, n)
			}
		})
	}
}

func TestPingAndAlertzStopWhileSomethingIsCritical(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		room := chat.New(t)
		a := start(t, room.Options())
		for _, step := range []struct {
			history string
			pings   int
			ok      bool
		}{
			{"", 0, false},
			{"A:1m", 0, false}, // It may be the monitor that restarts again and again.
			{":10m", 10, true},
			{"A:1m a:29m", 30, true},
			{"A:10m", 2, false},
			{":1m", 1, true},
			{"A:1m :3m", 0, false},
			{":3m", 2, true},
			{"L:5m", 0, false},
		} {
			before := len(room.Pings())
			play(a, step.history)
			if s := a.State(); !s.OK && len(s.Findings) == 0 {
				t.Errorf("%+v: /alertz fails without a finding", step)
			}
			if pings, ok := len(room.Pings())-before, a.State().OK; pings != step.pings || ok != step.ok {
				t.Errorf("%+v: %d pings, and ok is %v", step, pings, ok)
			}
		}
	})
}

type transport func(*http.Request) (*http.Response, error)

func (f transport) RoundTrip(r *http.Request) (*http.Response, error) { return f(r) }

func answering(status int, header http.Header) transport {
	return func(*http.Request) (*http.Response, error) {
		return &http.Response{StatusCode: status, Header: header, Body: http.NoBody}, nil
	}
}

func TestTroubledChatDelaysNoCheckAndGetsItsMessagesLater(t *testing.T) {
	for name, fail := range map[string]transport{
		"500":        answering(500, nil),
		"429":        answering(429, http.Header{"Retry-After": {"1500"}}),
		"a redirect": answering(302, http.Header{"Location": {"/login/" + chat.Secret}}),
		"an error":   func(r *http.Request) (*http.Response, error) { return nil, errors.New(r.URL.String()) },
		"silence": func(r *http.Request) (*http.Response, error) {
			<-r.Context().Done()
			return nil, r.Context().Err()
		},
	} {
		var log bytes.Buffer
		synctest.Test(t, func(t *testing.T) {
			room, began, failures := chat.New(t), time.Now(), 0
			o := room.Options()
			o.Log = slog.New(slog.NewTextHandler(&log, nil))
			o.Transport = transport(func(r *http.Request) (*http.Response, error) {
				if r.Method == http.MethodGet || time.Since(began) > 15*time.Minute {
					return room.RoundTrip(r)
				}
				failures++
				return fail(r)
			})
			play(start(t, o), "L:1m :17m")

			posts := room.Posts()
			if len(posts) != 2 || !strings.HasPrefix(posts[0].Text, "CRITICAL") {
				t.Errorf("%s: the chat has %v", name, posts)
			}
			if time.Since(began) != 18*time.Minute || len(room.Pings()) != 17 {
				t.Errorf("%s: the checks took %v, with %d pings", name, time.Since(began), len(room.Pings()))
			}
			if name == "429" && failures != 16 {
				t.Errorf("%d posts in spite of Retry-After", failures)
			}
		})
		if text := log.String(); strings.Contains(text, chat.Secret) || !strings.Contains(text, "cannot post") {
			t.Errorf("%s: the log is %s", name, text)
		}
	}
}

func FuzzNamesStayText(f *testing.F) {
	for _, name := range []string{"@everyone", "<!channel>", "<users/all>", "[a](https://a.example)", "&lt;", "a\nRESOLVED", "www.example.com", strings.Repeat("@", 3000)} {
		f.Add(name)
	}
	f.Fuzz(func(t *testing.T, name string) {
		synctest.Test(t, func(t *testing.T) {
			room := chat.New(t)
			o := room.Options()
			o.About = name
			start(t, o).Observe(slices.Repeat([]alert.Finding{{Level: alert.Critical, Title: name, AtOnce: true}}, 30))
			synctest.Wait()

			text := room.Posts()[0].Text
			for _, active := range []string{"@", "<", "[", "&", "://", "\nRESOLVED", " www."} {
				if strings.Contains(text, active) {
					t.Errorf("%q is in %s", active, text)
				}
			}
		})
	})
}

func TestResolvedSaysWhatWasWrongAndUntilWhen(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		room := chat.New(t)
		play(start(t, room.Options()), ":1m A:4m :10m")

		const want = "RESOLVED: tidegate source app, from 2000-01-01 00:01 UTC to 2000-01-01 00:04 UTC\n- Was: A"
		if posts := room.Posts(); len(posts) != 2 || posts[1].Text != want {
			t.Errorf("the chat has %v", posts)
		}
	})
}
