package recipes_test

import (
	"encoding/json"
	"fmt"
	"maps"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

const drizzleExample = "../../examples/drizzle"

var codeBlock = regexp.MustCompile("(?s)```(?:sh|ts|python)\n(.*?)```")

// namedFile matches the first line of a code block that is a file.
var namedFile = regexp.MustCompile(`^(?://|#) ([\w./]+)(?:, at its end)?\n`)

// commands returns the code blocks below a heading that are not files. There must be n of them.
func (p page) commands(t *testing.T, heading string, n int) (blocks []string) {
	t.Helper()
	for _, m := range codeBlock.FindAllStringSubmatch(p[heading], -1) {
		if !namedFile.MatchString(m[1]) {
			blocks = append(blocks, m[1])
		}
	}
	if len(blocks) != n {
		t.Fatalf("%d blocks of commands below %q, not %d", len(blocks), heading, n)
	}
	return blocks
}

// files returns the code blocks that are files, by their names.
func (p page) files() map[string]string {
	files := map[string]string{}
	for _, section := range p {
		for _, m := range codeBlock.FindAllStringSubmatch(section, -1) {
			if name := namedFile.FindStringSubmatch(m[1]); name != nil {
				files[name[1]] = m[1]
			}
		}
	}
	return files
}

func readExample(t *testing.T, name string) string {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(drizzleExample, name))
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

// make lint checks the files of examples/drizzle, and its lock file pins the packages.
func TestTypeScriptPageShowsTheExample(t *testing.T) {
	page := readPage(t, "examples/typescript/README.md")
	for name, text := range page.files() {
		if strings.HasSuffix(name, ".ts") && text != readExample(t, name) {
			t.Errorf("the page's %s differs from the example's", name)
		}
	}
	var pinned struct{ Dependencies, DevDependencies map[string]string }
	if err := json.Unmarshal([]byte(readExample(t, "package.json")), &pinned); err != nil {
		t.Fatal(err)
	}
	maps.Copy(pinned.Dependencies, pinned.DevDependencies)
	var installed []string
	for _, m := range npmInstall.FindAllStringSubmatch(page["What you need"], -1) {
		installed = append(installed, strings.Fields(m[1])...)
	}
	slices.Sort(installed)
	if want := slices.Sorted(maps.Keys(pinned.Dependencies)); !slices.Equal(installed, want) {
		t.Errorf("the page installs %q, and the example %q", installed, want)
	}
}

var npmInstall = regexp.MustCompile(`(?m)^npm install(?: --save-dev)? (.*)$`)

// The files and commands of examples/typescript/README.md, on a server that asks for passwords. Only the addresses differ, and npm ci installs the packages.
func TestTypeScriptPageWorksAsPrinted(t *testing.T) {
	t.Parallel()
	page, sh, url := prepareTypeScript(t)
	sh.run(page.commands(t, "Set up tidegate", 1)[0])
	run := page.commands(t, "Run it", 2)
	var programs []*testkit.Process
	for line := range strings.Lines(run[0]) {
		programs = append(programs, sh.start("exec "+line))
	}
	buy := func(order string) { sh.run(strings.Replace(run[1], "4711", order, 1)) }
	await := func(query string) {
		t.Helper()
		testkit.Eventually(t, time.Minute, func() bool { return testkit.Value[bool](t, url, query) }, "%s", query)
	}
	want := func(commands, pattern string) {
		t.Helper()
		if out := sh.run(commands); !regexp.MustCompile(pattern).MatchString(out) {
			t.Errorf("%s does not print %q:\n%s", commands, pattern, out)
		}
	}

	testkit.Exec(t, url, "ALTER TABLE parcels ADD CONSTRAINT unlucky CHECK (order_id <> 13), ADD CONSTRAINT never CHECK (order_id <> 14)")
	buy("13")
	buy("4711")
	programs[1].WaitLog(t, time.Minute, "OrderPlaced 4711 {\"cents\": 4999}\nOrderPaid 4711 {}\n")
	want(page.commands(t, "Find the events of an order", 1)[0], `(?s)OrderPlaced.*OrderPaid.*shipping|OrderPlaced.*shipping.*OrderPaid`)

	failing := page.commands(t, "When an event fails", 3)
	await("SELECT count(*) = 2 FROM tidegate_inbox.parked")
	want(failing[0], "(?s)500.*retry shipping \\d+ --inbox-url")
	testkit.Exec(t, url, "UPDATE tidegate_inbox.parked SET retry_at = NULL WHERE error IS NOT NULL") // as after the last attempt
	testkit.Exec(t, url, "ALTER TABLE parcels DROP CONSTRAINT unlucky")
	sh.run(failing[1])
	await("SELECT count(*) = 2 FROM parcels WHERE state = 'sent'")
	buy("14")
	await("SELECT count(*) = 2 AND count(error) = 1 FROM tidegate_inbox.parked")
	sh.run(strings.Replace(failing[2], "17", testkit.Value[string](t, url, "SELECT id::text FROM tidegate_inbox.parked WHERE error IS NOT NULL"), 1))
	await("SELECT count(*) = 5 FROM processed")

	for _, p := range slices.Backward(programs) {
		p.Signal(t, syscall.SIGTERM)
		p.Wait(t, time.Minute)
	}
	sh.run(page.commands(t, "Reset", 1)[0])
	want(page.commands(t, "A test in CI", 1)[0], `pass 1\b`)
	if n := testkit.Value[int](t, url, "SELECT count(*) FROM processed"); n != 2 {
		t.Errorf("%d events were applied after the reset, not 2", n)
	}
}

// prepareTypeScript returns the page with the addresses of this test, and a folder with its files, packages and programs.
func prepareTypeScript(t *testing.T) (p page, sh *shell, url string) {
	pg, server := testkit.Postgres(t, testkit.Password("hunter2")), testkit.NATS(t)
	testkit.Exec(t, pg.URL("postgres"), "CREATE DATABASE app")
	url = pg.URL("app")
	free, err := new(net.ListenConfig).Listen(t.Context(), "tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer free.Close()
	_, port, _ := strings.Cut(free.Addr().String(), ":")
	database := fmt.Sprintf("127.0.0.1:%d", testkit.Connect(t, url).Config().Port)
	addresses := strings.NewReplacer("127.0.0.1:5432", database, "127.0.0.1:4222", server.Address(), "8080", port)
	p = readPage(t, "examples/typescript/README.md")
	for heading, text := range p {
		p[heading] = addresses.Replace(text)
	}

	needs := p.commands(t, "What you need", 2)
	sh = newShell(t, append(strings.Fields(needs[0])[1:], "PGPASSWORD=hunter2")...)
	sh.run(npmInstall.ReplaceAllString(needs[1], ""))
	for _, name := range []string{"package.json", "package-lock.json"} {
		sh.write(name, readExample(t, name))
	}
	install := sh.start("npm ci --prefer-offline --no-audit --no-fund")
	for name, text := range p.files() {
		sh.write(name, text)
	}
	sh.finish(install)
	return p, sh, url
}
