package login_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/process/exitcode"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

const (
	patience = time.Minute
	secret   = "hunter" // every password begins with it
	token    = secret + `:5432/?a=b&c=%2F+d #'\ $1@é`
	nowhere  = "postgres://gate@127.0.0.1:1/app"
)

func TestMain(m *testing.M) { testkit.Main(m) }

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func write(t *testing.T, path, text string) string {
	t.Helper()
	must(t, os.WriteFile(path, []byte(text+"\n"), 0o600))
	return path
}

func file(t *testing.T, text string) string {
	t.Helper()
	return write(t, filepath.Join(t.TempDir(), "file"), text)
}

// load returns a configuration with these keys of postgres, and checks that it is shown without secrets.
func load(t *testing.T, format string, args ...any) *config.Config {
	t.Helper()
	cfg, origins, err := config.Load(config.Options{File: file(t, "postgres: {"+fmt.Sprintf(format, args...)+"}"), Environ: []string{}})
	must(t, err)
	var shown bytes.Buffer
	must(t, errors.Join(config.WriteYAML(&shown, cfg, origins), config.WriteJSON(&shown, cfg, origins)))
	wantText(t, shown.String(), "password_command")
	return cfg
}

func wantText(t *testing.T, got, want string) {
	t.Helper()
	if !strings.Contains(got, want) || strings.Contains(got, secret) {
		t.Errorf("want %q and no secret in:\n%s", want, got)
	}
}

func wantPassword(t *testing.T, cfg *config.Config, url, want string) {
	t.Helper()
	must(t, cfg.Login(t.Context(), url, func(conn string) error {
		c, err := pgconn.ParseConfig(conn)
		if err == nil && c.Password != want {
			t.Errorf("%s: password %q, want %q", url, c.Password, want)
		}
		return err
	}))
}

func TestPasswordArrivesUnchanged(t *testing.T) {
	for _, url := range []string{
		nowhere, nowhere + "?sslmode=disable", nowhere + "?password=old&sslmode=disable", "postgres://gate:old@127.0.0.1/app",
		"host=127.0.0.1 dbname=app password=old", "host=127.0.0.1 dbname=app password=", "",
	} {
		cfg := load(t, "url: %q, password_file: %s", url, file(t, token))
		wantPassword(t, cfg, cfg.Postgres.URL, token)
	}
}

func TestURLOfAnotherUserKeepsItsPassword(t *testing.T) {
	cfg := load(t, "url: %q, lookup_url: 'postgres://reader:own@127.0.0.1/app', password: %q", nowhere, token)
	wantPassword(t, cfg, cfg.Postgres.LookupURL, "own")
}

func TestOverridingURLOfAnotherUserTriesItsOwnPasswordFirst(t *testing.T) {
	t.Parallel()
	const right, wrong = secret + "right", secret + "wrong"
	owner := testkit.Postgres(t, testkit.Password(right)).PlainDatabase(t)
	stale := strings.Replace(owner, right, wrong, 1)

	for name, c := range map[string]struct {
		keys, url string
		logins    int
	}{
		"the bridge's password": {"url: " + nowhere + ", password: " + wrong, owner, 1},
		"the bridge's files":    {"url_file: " + file(t, nowhere) + ", password_file: " + file(t, wrong), owner, 1},
		"the bridge's command":  {"url: " + nowhere + ", password_command: [echo, " + wrong + "]", owner, 1},
		"its own is refused":    {"url: " + nowhere + ", password: " + right, stale, 2},
		"the same user":         {"url: '" + stale + "', password: " + right, stale, 1},
		"no other URL":          {"password: " + right, stale, 1},
	} {
		cfg, _, err := config.Load(config.Options{Text: "postgres: {" + c.keys + "}", Environ: []string{"TIDEGATE_POSTGRES_URL=" + c.url}})
		must(t, err)

		logins := 0
		err = cfg.Login(t.Context(), cfg.Postgres.URL, func(url string) error {
			logins++
			conn, err := pgconn.Connect(t.Context(), url)
			if err != nil {
				return err
			}
			return conn.Close(t.Context())
		})
		if err != nil || logins != c.logins {
			t.Errorf("%s: %d logins, want %d: %v", name, logins, c.logins, err)
		}
	}
}

func TestInvalidFileKeepsItsLastContent(t *testing.T) {
	path := file(t, "postgres://gate:one@127.0.0.1/app")
	cfg := load(t, "url_file: %s", path)
	for _, text := range []string{"postgres://gate:two@127.0.0.1/app", "", "postgres://gate:thr", "postgres://gate:four@127.0.0.1/other"} {
		write(t, path, text)
		wantPassword(t, cfg, cfg.Postgres.URL, "two")
	}
}

func TestCommandRunsOnceForEachServer(t *testing.T) {
	cfg := load(t, `url: %q, lookup_url: 'postgres://gate@127.0.0.1:2/app',
  password_command: [sh, -c, 'printf "$PGUSER:$PGPORT:$1 " >>$0; tail -1 $0', %s, 5432]`, nowhere, file(t, ""))
	expired, cancel := context.WithTimeout(t.Context(), 0)
	defer cancel()
	cfg.AwaitPassword(expired) // the run goes on
	for range 3 {
		wantPassword(t, cfg, cfg.Postgres.URL, "gate:1:5432 ")
		wantPassword(t, cfg, cfg.Postgres.LookupURL, "gate:1:5432 gate:2:5432 ")
	}
}

func TestFailingCommandIsExplained(t *testing.T) {
	t.Parallel()
	for want, keys := range map[string]string{
		"exit status 3":      "[sh, -c, 'echo hunter; echo hunter >&2; exit 3']",
		"printed nothing":    "[echo]",
		"more than one line": "[sh, -c, 'echo hunter; echo hunter']",
		"more than 64 KiB":   "['yes', hunter]",
		"did not end within": "[sh, -c, 'sleep 600; echo hunter'], password_timeout: 50ms",
	} {
		t.Run(want, func(t *testing.T) {
			t.Parallel()
			cfg := load(t, "url: %q, password_command: %s", nowhere, keys)
			cfg.AwaitPassword(t.Context())
			ctx, cancel := context.WithTimeout(t.Context(), 500*time.Millisecond)
			defer cancel()
			err := cfg.Login(ctx, cfg.Postgres.URL, func(string) error { return nil })
			wantText(t, fmt.Sprint(err), want)
			wantText(t, exitcode.Hint(err), "run the command")
		})
	}
}

func TestWrongCommandIsRefused(t *testing.T) {
	for keys, want := range map[string]string{"echo hunter": "as a list", "[echo], password: hunter": "together with", "'[hunter'": "JSON"} {
		_, _, err := config.Load(config.Options{File: file(t, "postgres: {password_command: "+keys+"}"), Environ: []string{}})
		wantText(t, fmt.Sprint(err), want)
	}
}

func TestCommandInAVariableReplacesThePassword(t *testing.T) {
	cfg, _, err := config.Load(config.Options{
		File: file(t, "postgres: {password: old}"), Environ: []string{`TIDEGATE_POSTGRES_PASSWORD_COMMAND=["echo", "a, b"]`},
	})
	must(t, err)
	wantPassword(t, cfg, "", "a, b")
}

func TestFirstLoginSurvivesARotation(t *testing.T) {
	t.Parallel()
	db := newDatabase(t)
	for _, key := range []string{"password_file: %s", "password_command: [cat, %s]"} {
		db.rotate(t, secret)
		path := file(t, secret)
		cfg := load(t, "url: %q, "+key, db.url, path)
		must(t, cfg.Login(t.Context(), cfg.Postgres.URL, func(url string) error {
			db.rotate(t, token) // after the password was read
			write(t, path, token)
			conn, err := pgconn.Connect(t.Context(), url)
			if err != nil {
				return err
			}
			return conn.Close(t.Context())
		}))
	}
}
