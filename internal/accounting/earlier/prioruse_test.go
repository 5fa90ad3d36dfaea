package earlier_test

import (
	"fmt"
	"maps"
	"slices"
	"testing"

	"github.com/tidegate-cdc/tidegate/internal/accounting/earlier"
	"github.com/tidegate-cdc/tidegate/internal/compare/missing"
	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
	"github.com/tidegate-cdc/tidegate/internal/state/parking"
	"github.com/tidegate-cdc/tidegate/publish"
)

type losses = map[string]missing.Loss

// describe returns what a gap covers. The gap may be nil.
func describe(gap *missing.Gap) string {
	if gap == nil {
		return "no gap"
	}
	text := fmt.Sprint(gap.Why, " since ", gap.Since.UTC())
	for _, stream := range slices.Sorted(maps.Keys(gap.Losses)) {
		loss := gap.Losses[stream]
		text += fmt.Sprintf("; %s since %v, whole: %t", stream, loss.Since.UTC(), loss.Whole)
	}
	return text
}

func TestEveryTraceOfAnEarlierSlotOpensAGap(t *testing.T) {
	t.Parallel()
	s := newScene(t, "wal")
	s.createBucket()
	want := func(use earlier.PriorUse, gap *missing.Gap) {
		t.Helper()
		if got, err := s.PriorUseInNATS(t.Context()); got != use || err != nil {
			t.Errorf("the prior use is %s (%v), want %s", got, err, use)
		}
		if got, err := s.GapOfEarlierSlot(t.Context()); describe(got) != describe(gap) || err != nil {
			t.Errorf("got %s (%v), want %s", describe(got), err, describe(gap))
		}
	}

	s.store("A", "twin/public.a/1", hour(9))
	want(earlier.None, nil)
	s.must(s.stream("A").Purge(t.Context()))
	want(earlier.Unknown, nil)

	s.put(parking.IDsKey("app", "public.a"), "garbage")
	s.put(parking.BoundaryKey("app", "public.a"), "garbage")
	s.put(parking.BoundaryKey("app", "public.b"), `{"of":{"table":2}}`)
	want(earlier.Recorded, &missing.Gap{Why: missing.HistoryLost, Losses: losses{"A": {Whole: true}, "B": {Whole: true}}})

	s.store("A", "app/public.a/1", hour(2))
	want(earlier.Published, &missing.Gap{Why: missing.HistoryLost, Since: hour(2)})
	s.store("B", "app/public.b/1", hour(1))
	want(earlier.Published, &missing.Gap{Why: missing.HistoryLost, Since: hour(2)})
	s.store("B", "app/public.b/2", hour(3))
	want(earlier.Published, &missing.Gap{Why: missing.HistoryLost, Since: hour(3)})

	for _, msgID := range []string{"app/public.b/1;replay=monday", "app/public.twin/3", "twin/public.b/3"} {
		s.store("B", msgID, hour(4))
	}
	if at, err := s.LastSent(t.Context(), s.source.Outboxes[1]); !at.Equal(hour(3)) {
		t.Errorf("the last row of the outbox was committed at %v (%v), want %v", at, err, hour(3))
	}
}

func TestPollingTellsItsOwnMarksFromThoseOfAnotherRelay(t *testing.T) {
	t.Parallel()
	s := newScene(t, "poll")
	want := func(text string, gap *missing.Gap) (ofB outboxsql.Beginning) {
		t.Helper()
		uses, got, err := s.PolledUses(t.Context())
		s.must(err)
		a, b := uses[s.source.Outboxes[0]], uses[s.source.Outboxes[1]]
		if shown := fmt.Sprintf("%s %t, %s %t", a.PriorUse, a.TakesOver, b.PriorUse, b.TakesOver); shown != text {
			t.Errorf("the prior uses and takeovers are %q, want %q", shown, text)
		}
		if describe(got) != describe(gap) {
			t.Errorf("got %s, want %s", describe(got), describe(gap))
		}
		return b.Began
	}

	// These options show that tidegate migrate has made a table.
	s.exec("ALTER TABLE a SET (autovacuum_vacuum_insert_threshold = 50000, autovacuum_analyze_threshold = 20000)")
	s.exec("INSERT INTO a VALUES (gen_random_uuid()); INSERT INTO b (id, sent_at) VALUES (gen_random_uuid(), now())")
	want("none false, none true", nil)
	s.exec("UPDATE a SET sent_at = now()")
	want("wiped false, none true", &missing.Gap{Why: missing.MarksWithoutMessages, Losses: losses{"A": {Whole: true}}})

	inA := s.store("A", "app/public.a/1", byPolling)
	first := s.store("B", "app/public.twin/7", byPolling)
	s.store("B", "app/public.b/2", byPolling)
	last := s.store("B", "app/public.b/1", byPolling)
	s.store("B", "twin/public.b/3", byPolling)
	s.createBucket()
	gap := &missing.Gap{Why: missing.EventsWithoutRecords, Losses: losses{"A": {Since: inA, Whole: true}, "B": {Since: last}}}
	if began := want("published false, published true", gap); !began.At.Equal(first) || !slices.Equal(began.IDs, []string{"2", "1"}) {
		t.Errorf("the source's own marks begin at %+v", began)
	}

	// The same traces are those of another instance, if that has begun to poll. The dates of bucket and messages say nothing then.
	s.put(parking.PolledKey("app"), "")
	want(" false,  false", nil)
	s.must(s.stream(publish.ParkedStream).Purge(t.Context()))

	s.must(s.stream("A").Purge(t.Context()))
	s.store("B", "app/public.b/4", hour(1))
	want("recorded false, removed false", nil)
	s.must(s.stream("B").Purge(t.Context()))
	want("recorded false, unknown false", nil)
}

func TestTheGapAfterLostRecordsCoversOnlyWhatMayBeLost(t *testing.T) {
	t.Parallel()
	s := newScene(t, "poll")
	s.exec("ALTER TABLE a RENAME TO away")                                                                         // it must not stop the other outbox
	s.exec("ALTER TABLE b SET (autovacuum_vacuum_insert_threshold = 50000, autovacuum_analyze_threshold = 20000)") // as by tidegate migrate
	s.exec("INSERT INTO b VALUES ('" + uuid(1) + "')")
	s.store("B", "app/public.b/"+uuid(0), byPolling)
	last := s.store("B", "app/public.b/"+uuid(1), byPolling)
	wantLoss := func(when string, want missing.Loss) {
		t.Helper()
		_, gap, err := s.PolledUses(t.Context())
		s.must(err)
		var got missing.Loss
		if gap != nil {
			got = gap.Losses["B"]
		}
		if got.Whole != want.Whole || !got.Since.Equal(want.Since) {
			t.Errorf("%s: the loss is %+v, want %+v", when, got, want)
		}
	}

	wantLoss("no row is marked", missing.Loss{})
	s.exec("UPDATE b SET sent_at = now()")
	wantLoss("a row is marked", missing.Loss{Since: last, Whole: true})
	s.must(s.stream("B").DeleteMsg(t.Context(), 1))
	wantLoss("older messages have expired", missing.Loss{Since: last})

	for stream, want := range map[string]bool{"A": false, "B": true} {
		if has, err := s.HasEvents(t.Context(), stream); has != want || err != nil {
			t.Errorf("stream %s has events: %t (%v)", stream, has, err)
		}
	}
}
