package accounts_test

import (
	"bufio"
	"context"
	"maps"
	"net/http"
	"net/http/cookiejar"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/operate/console"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/env"
)

func TestMain(m *testing.M) { testkit.Main(m) }

const insertOrder = `INSERT INTO outbox (aggregate_type, aggregate_id, event_type, payload) VALUES ('order', '1', 'Placed', '{}')`

// tools asks about a bridge. Only the bridge and doctor get s.Env, so status and the console may have other credentials.
type tools struct {
	*env.System
	bridge *testkit.Process
}

func (s tools) address() string { return strings.TrimPrefix(s.bridge.URL(""), "http://") }

func (s tools) log(*testing.T) string { return s.bridge.Log() }

func (s tools) status(t *testing.T) string {
	_, output := s.Program.Run(t, time.Minute, testkit.Call{Args: []string{"status", "--bridge", s.address()}, Config: s.Config})
	return regexp.MustCompile(` --config \S+`).ReplaceAllString(output, "") // status adds it to the command in a step
}

func (s tools) doctor(t *testing.T) string {
	_, output := s.Program.Run(t, 2*time.Minute, testkit.Call{Args: []string{"doctor"}, Config: s.Config, Env: maps.Clone(s.Env)})
	return output
}

// console returns the verdict of the first status that a new console sends to its page.
func (s tools) console(t *testing.T) string {
	cfg, _, err := config.Load(config.Options{Text: s.Config, Environ: []string{}})
	if err != nil {
		t.Fatal(err)
	}
	server, err := console.New(cfg, console.Options{Listen: "127.0.0.1:0", Bridge: s.address()})
	if err != nil {
		t.Fatal(err)
	}

	ctx, stop := context.WithTimeout(t.Context(), time.Minute)
	var serving sync.WaitGroup
	defer serving.Wait()
	defer stop()
	serving.Go(func() { _ = server.Serve(ctx) })

	jar, _ := cookiejar.New(nil)
	get := func(url string) *http.Response {
		request, _ := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
		response, err := (&http.Client{Jar: jar}).Do(request)
		if err != nil {
			t.Fatal(err)
		}
		return response
	}
	get(server.URL()).Body.Close() // it sets the cookie
	page, _, _ := strings.Cut(server.URL(), "?")
	live := get(page + "api/live")
	defer live.Body.Close()

	for lines := bufio.NewScanner(live.Body); lines.Scan(); {
		if _, verdict, is := strings.Cut(lines.Text(), `"verdict":`); is {
			verdict, _, _ = strings.Cut(verdict, `"postgres":`)
			return verdict
		}
	}
	t.Fatal("the console has sent no status")
	return ""
}

// await asks a tool until its answer has all texts, in any case of letters.
func await(t *testing.T, tool string, ask func(*testing.T) string, texts ...string) {
	t.Helper()
	var answer string
	defer func() {
		if t.Failed() {
			t.Logf("%s has last said:\n%s", tool, answer)
		}
	}()

	testkit.Eventually(t, time.Minute, func() bool {
		answer = ask(t)
		for _, text := range texts {
			if !strings.Contains(strings.ToLower(answer), strings.ToLower(text)) {
				return false
			}
		}
		return true
	}, "%s says %q", tool, texts)
}
