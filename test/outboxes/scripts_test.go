package outboxes_test

import (
	"os"
	"strings"
	"testing"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

// The outbox has rows that are due later, so a first init chooses polling.
func TestInitKeepsTheSourceKind(t *testing.T) {
	t.Parallel()
	s := newSystem(t, "oagudo")
	want := func(when, kind string, flags ...string) {
		t.Helper()
		out := s.command(append([]string{"init", "--url", s.url, "--role", s.role.Name, "--nats-url", s.nats.URL(), "-o", s.file, "--json"}, flags...)...)
		s.accept()
		s.wantText(when, out, `"source_kind": "`+kind+`"`, `"kind": "event"`)
	}
	remove := func() {
		if err := os.Remove(s.file); err != nil {
			t.Fatal(err)
		}
	}
	want("a script on a new database", "wal", "--force")
	want("a flag", "poll", "--force", "--source-kind", "poll")
	want("over a file that polls", "poll", "--force")
	s.grant()
	remove()
	want("a polled table without a file", "poll", "--force")
	testkit.Exec(t, s.url, "DROP INDEX outbox_polling_idx")
	want("a flag", "wal", "--force", "--source-kind", "wal")
	want("over a file with a slot", "wal", "--force")
	s.grant()
	remove()
	want("a streamed table without a file", "wal")
}

func TestGrantsSayWhatPollingNeedsIfNoColumnMarksRows(t *testing.T) {
	t.Parallel()
	s := newSystem(t, "oagudo")
	s.draft("poll")
	s.edit("published: delete", "published: mark")
	s.command("init", "--sql", "-o", s.file+".sql")
	_, err := testkit.Connect(t, s.url).Exec(t.Context(), read(t, s.file+".sql"))
	if err == nil || !strings.Contains(err.Error(), "no column in which to mark published rows") {
		t.Errorf("the script ends with %v", err)
	}
}
