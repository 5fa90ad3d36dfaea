package deliver_test

import (
	"regexp"
	"testing"

	"github.com/tidegate-cdc/tidegate/inbox"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

func TestSubcommandsDoNotCallAConsumerAnInbox(t *testing.T) {
	t.Parallel()
	s := newSystem(t)
	s.start()
	s.untilCount(1, "SELECT count(*) FROM tidegate_inbox.active")
	addRetired(t, s.url)

	names, word := regexp.MustCompile(`--inbox-url|package\s+inbox`), regexp.MustCompile(`(?i)\binbox`)
	for _, c := range []struct {
		command string
		code    int
	}{
		{"show --help", 0},
		{"retry --help", 0},
		{"discard --help", 0},
		{"forget --help", 0},
		{"show shipping 7", 2},
		{"retry unknown --all", 2},
		{"forget", 2},
		{"forget shipping --yes", 2},
		{"forget retired", 2},
		{"forget retired --yes", 0},
	} {
		if out := s.wantFromConsumers(c.command, c.code, "consumer"); word.MatchString(names.ReplaceAllString(out, "")) {
			t.Errorf("%s says inbox:\n%s", c.command, out)
		}
	}
}

// addRetired adds the stopped consumer "retired" to a database.
func addRetired(t *testing.T, url string) {
	t.Helper()
	testkit.Exec(t, url, inbox.Schema+`INSERT INTO tidegate_inbox.reader (consumer, stream, seq, seen, subjects) VALUES ('retired', 'OUTBOX@', 0, 0, '')`)
}
