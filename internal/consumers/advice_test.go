package consumers

import (
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"
)

func TestTheNextStepHarmsNoOtherConsumer(t *testing.T) {
	t.Parallel()
	day := func(n int) time.Time { return time.Date(2026, 5, n, 12, 0, 0, 0, time.UTC) }
	kept := origin{keepsRows: true, idsKeptSince: day(10)}
	retired := Consumer{Identity: Identity{Kind: Inbox}, State: Stopped, db: &Database{Named: true, url: "postgres://u:secret@db/x"}}
	for _, c := range []struct {
		name            string
		consumer        Consumer
		from            origin
		advice, command string
	}{
		{"recent loss", Consumer{Lost: true, LostSince: day(11)}, kept, "keep their ids", "tidegate replay --since 2026-05-11T11:00:00Z"},
		{"loss older than the ids", Consumer{Lost: true, LostSince: day(9)}, kept, "twice", "tidegate replay --since 2026-05-09T11:00:00Z --dry-run"},
		{"loss of unknown age", Consumer{Lost: true}, kept, "not known", "tidegate replay --since 2026-05-10T12:00:00Z"},
		{"deleted rows", Consumer{Lost: true}, origin{deletesRows: true}, "cannot be published", ""},
		{"table", Consumer{Lost: true}, origin{tables: []string{"public.boat"}}, "all consumers", "tidegate snapshot public.boat"},
		{"max_deliver", Consumer{GivenUp: 1, durable: &jetstream.ConsumerInfo{NumRedelivered: 1}}, kept, "create it again", "tidegate consumers show billing"},
		{"max_deliver, expired", Consumer{GivenUp: 1, LostSince: day(11)}, kept, "keep their ids", "tidegate replay --since 2026-05-11T11:00:00Z"},
		{"stopped inbox", retired, kept, "consumers forget billing", "tidegate consumers show billing --inbox-url postgres://u@db/x"},
	} {
		c.consumer.Name = "billing"
		advice, command := c.consumer.nextStep(c.from, day(20))
		if !strings.Contains(advice, c.advice) || command != c.command {
			t.Errorf("%s: %q, %q; want %q, %q", c.name, advice, command, c.advice, c.command)
		}
		if c.consumer.Next = command; c.consumer.NextIsShow() != strings.Contains(c.command, " show ") {
			t.Errorf("%s: %q counts as show: %t", c.name, command, c.consumer.NextIsShow())
		}
	}
}
