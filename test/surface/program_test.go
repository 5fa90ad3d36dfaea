package surface_test

import (
	"crypto/sha256"
	"fmt"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/process/exitcode"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/migrations"
)

func TestMain(m *testing.M) { testkit.Main(m) }

// TestCommandsAndFlagsStay reads the help of the program. So no command or flag may be hidden.
func TestCommandsAndFlagsStay(t *testing.T) {
	flags := regexp.MustCompile(`(?m)^  (?:(-\w), |    )(--[\w-]+)(?: (\w+))?`)
	commands := regexp.MustCompile(`(?m)^  ([a-z-]+) +[A-Z]`)
	program, now := testkit.Binary(t), offers{}
	var visit func(command string)
	visit = func(command string) {
		help, err := exec.CommandContext(t.Context(), program.Path(), strings.Fields(command + " --help")[1:]...).CombinedOutput()
		_, usage, found := strings.Cut(string(help), "Usage:\n")
		if err != nil || !found {
			t.Fatalf("%s --help: %v\n%s", command, err, help)
		}
		for _, m := range flags.FindAllStringSubmatch(usage, -1) {
			now.add(command, strings.TrimSuffix(m[2]+"="+m[3], "="))
			if m[1] != "" {
				now.add(command, m[1]+"="+m[2])
			}
		}
		for _, m := range commands.FindAllStringSubmatch(usage, -1) {
			visit(command + " " + m[1])
		}
	}
	visit("tidegate")
	keeps(t, "commands", now)
}

func TestExitCodesStay(t *testing.T) {
	now := offers{}
	for name, code := range map[string]int{
		"ok": exitcode.OK, "unexpected": exitcode.Unexpected, "usage": exitcode.Usage, "found": exitcode.Found,
		"slot lost": exitcode.SlotLost, "postgres": exitcode.Postgres, "nats": exitcode.NATS, "drift": exitcode.Drift,
	} {
		now.add(name, fmt.Sprint(code))
	}
	keeps(t, "exit-codes", now)
}

func TestConfigurationKeysStay(t *testing.T) {
	now := offers{"the file": {config.DefaultFile, config.FileVariable}}
	for _, k := range config.Keys() {
		now.add(k.Path, strings.Fields(k.Env())...)
		for _, value := range k.Values {
			now.add(k.Path, "="+value)
		}
		if k.Secret {
			now.add(k.Path + "_file")
		}
	}
	keeps(t, "keys", now)
}

// tableRows returns the cells of the rows that begin with a name, in one section of a page. Other tests keep these tables equal to what the
// program does: the pages of metrics and checks are generated, and docs/messages_test.go compares its page with real messages.
func tableRows(t *testing.T, page, heading string) (rows [][]string) {
	t.Helper()
	_, text, found := strings.Cut(fileText(t, "../../docs/"+page), "# "+heading+"\n")
	if !found {
		t.Fatalf("docs/%s has no section %q", page, heading)
	}
	text, _, _ = strings.Cut(text, "\n#")
	for _, row := range regexp.MustCompile("(?m)^\\| (`[\\w-]+` \\|.*)").FindAllStringSubmatch(text, -1) {
		rows = append(rows, strings.Split(strings.ReplaceAll(row[1], "`", ""), " | "))
	}
	return rows
}

func TestMetricsAndLabelsStay(t *testing.T) {
	now := offers{}
	page := strings.ReplaceAll(fileText(t, "../../docs/metrics.md"), "`", "")
	for _, m := range regexp.MustCompile(`(?m)^\| (\w+) \|\n\| \*(\w+)\*(?: by ([\w, ]+))?:`).FindAllStringSubmatch(page, -1) {
		name, kind, labels := m[1], m[2], m[3]
		now.add(kind+" "+name, strings.Fields(strings.ReplaceAll(labels, ",", ""))...)
	}
	keeps(t, "metrics", now)
}

func TestMessageHeadersAndFieldsStay(t *testing.T) {
	now := offers{}
	for _, row := range tableRows(t, "messages.md", "Headers") {
		now.add("headers", row[0])
	}
	// The body of a feature has no type: the router appends each name as text.
	for _, m := range regexp.MustCompile(`"(\w+)":`).FindAllStringSubmatch(fileText(t, "../../router/feature.go"), -1) {
		now.add("body of a feature", m[1])
	}
	keepsForGood(t, "messages", now)
}

func TestDoctorChecksStay(t *testing.T) {
	now := offers{}
	for _, row := range tableRows(t, "doctor.md", "Doctor checks") {
		now.add("checks and levels", row[0])
	}
	keeps(t, "doctor", now)
}

func TestReleasedMigrationsAreUnchanged(t *testing.T) {
	files, err := filepath.Glob("../../migrations/sql/*.sql")
	if err != nil {
		t.Fatal(err)
	}
	now := offers{}
	for _, file := range files {
		now.add(filepath.Base(file), fmt.Sprintf("%x", sha256.Sum256([]byte(fileText(t, file)))))
	}
	keepsForGood(t, "migrations", now)
}

// TestSQLFunctionsStay compares the result of each function, the place, name and type of its parameters, and with how many
// arguments it can be called. So a new parameter must come last, and have a default.
func TestSQLFunctionsStay(t *testing.T) {
	ctx, url := t.Context(), testkit.SharedPostgres(t).Database(t)
	if _, err := migrations.Up(ctx, url, migrations.Options{}); err != nil {
		t.Fatal(err)
	}
	conn, err := pgx.Connect(ctx, url)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close(ctx)
	rows, _ := conn.Query(ctx, `
		SELECT 'tidegate.' || proname, ARRAY[format('returns=%s', pg_get_function_result(oid))]
			|| ARRAY(SELECT format('%s=%s/%s', n, proargnames[n], proargtypes[n - 1]::regtype) FROM generate_series(1, pronargs) n)
			|| ARRAY(SELECT 'arguments=' || n FROM generate_series((pronargs - pronargdefaults)::int, pronargs) n)
		FROM pg_proc WHERE pronamespace = 'tidegate'::regnamespace`)
	now, name, items := offers{}, "", []string{}
	if _, err := pgx.ForEachRow(rows, []any{&name, &items}, func() error { now.add(name, items...); return nil }); err != nil {
		t.Fatal(err)
	}
	keeps(t, "functions", now)
}
