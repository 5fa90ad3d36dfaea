package config_test

import (
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"syscall"
	"testing"

	"github.com/tidegate-cdc/tidegate/internal/config"
)

func TestPastedURLsAreConverted(t *testing.T) {
	for pasted, want := range map[string]string{
		"jdbc:postgresql://h/db?user=u&password=a+b=&ssl=true":        "postgresql://h/db?user=u&password=a%20b%3D&sslmode=verify-full",
		"postgresql+asyncpg://u@h/db?ssl=require":                     "postgresql://u@h/db?sslmode=require",
		`DATABASE_URL="postgres://h/db?schema=public&pgbouncer=true"`: "postgres://h/db",
		" psql 'postgres://h/db'\n  \n":                               "postgres://h/db",
		"postgres://u:$a?schema=b+@h/db?search_path=x&ssl=true":       "postgres://u:$a?schema=b+@h/db?search_path=x&ssl=true",
		`host=h password=a://b\ `:                                     `host=h password=a://b\ `,
	} {
		if got := config.CleanPostgresURL(pasted); got != want {
			t.Errorf("%s becomes %s, want %s", pasted, got, want)
		}
	}
}

func TestPastedValuesMeanTheSameAsCleanOnes(t *testing.T) {
	for pasted, clean := range map[string]string{
		"log: {level: INFO, format: Json}":                      "log: {level: info, format: json}",
		"log: {level: WARNING}":                                 "log: {level: warn}",
		"publish: {max_in_flight: 0100, max_row: 010 mb}":       "publish: {max_in_flight: 100, max_row: 10MB}",
		"publish: {max_row: 64Mi, max_in_flight_bytes: 1.5GiB}": "publish: {max_row: 64MiB, max_in_flight_bytes: 1536MiB}",
		"monitor: {interval: 1 day, warn: {eta: 1.5d 30 min}}":  "monitor: {interval: 24h, warn: {eta: 36h30m}}",
		"slot: {create: No}":                                    "slot: {create: false}",
	} {
		got, _ := mustLoad(t, pasted)
		if want, _ := mustLoad(t, clean); !reflect.DeepEqual(got, want) {
			t.Errorf("%s loads as %+v", pasted, got)
		}
	}
}

func TestSizesAreExact(t *testing.T) {
	for size, want := range map[string]int64{
		"512KiB": 512 << 10, "64Mi": 64 << 20, "1.5GiB": 3 << 29, "2 tib": 2 << 40, "4.1MB": 4_100_000, "100kB": 100_000, "+70000 B": 70_000, "0100KB": 100_000,
	} {
		cfg, _ := mustLoad(t, "publish: {max_in_flight_bytes: 4TiB, max_row: "+quote(size)+"}")
		if cfg.Publish.MaxRow != want {
			t.Errorf("%s is %d bytes, want %d", size, cfg.Publish.MaxRow, want)
		}
	}
}

func TestRefusalsNameTheCause(t *testing.T) {
	for yaml, want := range map[string]string{
		"postgres: {url: 'Host=h;Password=p'}":               "semicolons",
		"postgres: {url: 'User ID=u; Password=p; Server=h'}": "semicolons",
		"postgres: {url: 'host=localhost Password=p'}":       "the setting Password",
		"postgres: {url: 'host=localhost passwd=p'}":         "the setting passwd",
		"postgres: {url: 'PGHOST=h PGPASSWORD=p'}":           "the setting PGHOST",
		"postgres: {url: 'sslmode=disable;password=p'}":      "semicolons",
		"postgres: {url: 'dbname=postgres://u:p@h/db'}":      "does not begin with postgres://",
		"postgres: {url: 'PG:host=h dbname=db'}":             "quotes or a prefix",
		`postgres: {url: '"host=h dbname=db"'}`:              "quotes or a prefix",
		"postgres: {url: 'db.url=jdbc:postgresql://h/db'}":   "does not begin with postgres://",
		`postgres: {url: "URL=postgres://h/db\nA=b"}`:        "does not begin with postgres://",
		"postgres: {url: 'user= password=p'}":                "inside its user",
		"postgres: {url: 'postgres://u:a@b@localhost/db'}":   "percent-encoding",
		"postgres: {url: 'mysql://localhost/db?a=b'}":        "does not begin with postgres://",
		"postgres: {url: $DATABASE_URL}":                     "not expanded",
		"postgres: {url_file: $HOME/url}":                    "not expanded",
		"nats:\n  token: {{ token }}":                        "not expanded",
		"nats:\n  token: !abc":                               "needs quotes",
		"publish: {max_row: '1,5MiB'}":                       "is not a size",
		"publish: {max_row: 16M}":                            "is not a size",
		"publish: {max_row: 70000.5}":                        "is not a size",
		"retention: {keep: 1M}":                              "is not a duration",
		"postgres: {url_file: /dev/zero}":                    "limit of 1MiB",
		"postgres: {url: 'host=h sslrootcert=/dev/zero'}":    "limit of 1MiB",
		"nats: {creds_file: /dev/zero}":                      "limit of 1MiB",
		"slot:\n  name:\u00a0a":                              "no-break space",
		"slot:\n\u00a0 name: a":                              "no-break space",
		"```yaml\nslot:\n```":                                "Markdown",
		"a: &a [*a]":                                         "limit of 32 levels",
		strings.Repeat("a: b\n", 101):                        "limit of 100 keys",
		"outboxes: [" + strings.Repeat("{},", 10_001) + "]":  "limit of 10000 items",
	} {
		if got := problems(t, yaml).Error(); !strings.Contains(got, want) {
			t.Errorf("%.60s: %s, want %s", yaml, got, want)
		}
	}
}

func TestVariablesStayLiteralAndGetAWarning(t *testing.T) {
	for token, warnings := range map[string]int{"${NATS_PW}": 1, "$NATS_PW": 1, "$(PW)": 1, "${PW:-x}": 1, "pa$$word": 0, "a$BC": 0, "$2a$11$x": 0} {
		cfg, origins := mustLoad(t, "nats: {token: "+quote(token)+"}")
		if cfg.NATS.Token != token || len(origins.Doubts()) != warnings {
			t.Errorf("%s loads as %s, with warnings %v", token, cfg.NATS.Token, origins.Doubts())
		}
	}
}

func TestThousandsSeparatorGetsAWarning(t *testing.T) {
	for number, warnings := range map[string]int{"10.000": 1, "10.0": 0, "10": 0} {
		cfg, origins := mustLoad(t, "park: {max_rows: "+number+"}")
		if cfg.Park.MaxRows != 10 || len(origins.Doubts()) != warnings {
			t.Errorf("%s loads as %d, with warnings %v", number, cfg.Park.MaxRows, origins.Doubts())
		}
	}
}

// Opening a pipe without a writer would block, also after a signal.
func TestPipeIsRefusedAsCertificateOfPostgres(t *testing.T) {
	pipe := filepath.Join(t.TempDir(), "pipe")
	if err := syscall.Mkfifo(pipe, 0o600); err != nil {
		t.Fatal(err)
	}
	err := config.CheckPostgresURL("host=127.0.0.1 sslmode=verify-full sslrootcert=" + pipe)
	if err == nil || !strings.Contains(err.Error(), "a pipe") {
		t.Errorf("got %v", err)
	}
}

func TestSecretFilesAreReadAsEditorsSaveThem(t *testing.T) {
	file := filepath.Join(t.TempDir(), "secret")
	for content, want := range map[string]string{"pw\r\n  \r\n": "pw", "\ufeffpw": "pw", "\xff\xfep\x00w\x00\n\x00": "pw", " pw \n": " pw "} {
		if err := os.WriteFile(file, []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
		if got, err := config.ReadSecret(file); got != want {
			t.Errorf("%q is read as %q (%v), want %q", content, got, err, want)
		}
	}
}
