package examples_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

// copyWith copies a file of an example to a folder, with more code after a text. It returns the path of the copy.
func copyWith(t *testing.T, folder, file, after, code string) string {
	t.Helper()
	text := readText(t, file)
	if strings.Count(text, after) != 1 {
		t.Fatalf("%s must contain %q once", file, after)
	}
	path := filepath.Join(folder, filepath.Base(file))
	if err := os.WriteFile(path, []byte(strings.Replace(text, after, after+"\n"+code, 1)), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

// The copies catch an SQL error. PostgreSQL then answers COMMIT with ROLLBACK, and not with an error.
func TestTypeScriptNoticesARollback(t *testing.T) {
	installTypeScript(t)
	url, server, _ := startShop(t)
	folder := copyAsReturns(t, "typescript/package.json")
	if err := os.Symlink(absolute(t, "typescript/node_modules"), filepath.Join(folder, "node_modules")); err != nil {
		t.Fatal(err)
	}
	env := []string{"DATABASE_URL=" + url, "NATS_URL=" + server.URL()}
	const caught = `await db.query("SELECT 1 / 0").catch(() => {});`

	producer := testkit.Command(t, env, "node", copyWith(t, folder, "typescript/producer.ts", "const result = await work();", caught), "1")
	if code := producer.Wait(t, workTimeout); code != 1 || !strings.Contains(producer.Log(), "rolled back") {
		t.Errorf("the producer exited with code %d, want 1 and the cause: %s", code, producer.Log())
	}

	// An event stays in the stream for the next case, unless it is acknowledged.
	testkit.Exec(t, url, "SELECT tidegate.emit('shop_order', '1', 'OrderPlaced', '{}')")
	consume := func(code string) *testkit.Process {
		return testkit.Command(t, env, "node", copyWith(t, folder, "typescript/consumer.ts", "async function apply(db: pg.PoolClient, message: JsMsg): Promise<void> {", code))
	}
	for _, code := range []string{caught, caught + `await db.query("ROLLBACK");`} {
		consumer := consume(code + "return;")
		consumer.WaitLog(t, startTimeout, "Trying again")
		consumer.Kill(t)
	}
	consume(`await db.query("SAVEPOINT attempt");` + caught + `await db.query("ROLLBACK TO attempt");`)
	const applied = "SELECT count(*) FROM shop.parcels, shop.processed"
	testkit.Eventually(t, workTimeout, func() bool { return testkit.Value[int](t, url, applied) == 1 }, "with a savepoint, the event is applied")
}

// consumer.py acknowledges an event unless Shipping.once raises an exception.
func TestPythonNoticesARollback(t *testing.T) {
	url := testkit.SharedPostgres(t).PlainDatabase(t)
	testkit.Exec(t, url, readText(t, "tables.sql"))
	const event = `[{"Nats-Msg-Id": "1", "Tidegate-Aggregate-Id": "1", "Tidegate-Event-Type": "OrderPlaced"}]`
	for _, c := range []struct {
		name, code string
		applied    int
	}{
		{"a caught error", "try: await db.execute('SELECT 1 / 0')\n    except Exception: return", 0},
		{"a rollback", "try: await db.execute('SELECT 1 / 0')\n    except Exception: await db.rollback()", 0},
		{"a savepoint", "try:\n        async with db.transaction(): await db.execute('SELECT 1 / 0')\n    except Exception: pass", 1},
	} {
		folder := t.TempDir()
		copyWith(t, folder, "python/shipping.py", `order = int(headers["Tidegate-Aggregate-Id"])`, "    "+c.code)
		p := testkit.Command(t, []string{"DATABASE_URL=" + url, "PYTHONPATH=" + folder}, "/usr/bin/python3", "-B", "-c", deliver, event)
		code := p.Wait(t, workTimeout)
		applied := testkit.Value[int](t, url, "SELECT count(*) FROM shop.parcels, shop.processed")
		if failed := strings.Count(p.Log(), "not applied:"); code != 0 || applied != c.applied || applied+failed != 1 {
			t.Errorf("%s: exit code %d, %d events applied and %d failed, want %d applied: %s", c.name, code, applied, failed, c.applied, p.Log())
		}
	}
}
