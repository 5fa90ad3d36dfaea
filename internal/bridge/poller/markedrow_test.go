package poller

import (
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
	"github.com/tidegate-cdc/tidegate/publish"
)

func TestWhichMarkedRowsAreExpectedInTheStream(t *testing.T) {
	t.Parallel()
	moment := time.Now().Add(-48 * time.Hour)
	const none = time.Duration(0)
	at := func(after time.Duration) (at time.Time) {
		if after != none {
			at = moment.Add(after)
		}
		return at
	}
	for name, c := range map[string]struct {
		ready, marked                  time.Duration
		zoneless                       bool
		stored, unknown, afterDecision bool
	}{
		"published at once, later":        {ready: 2 * time.Second, marked: 3 * time.Second, stored: true, unknown: true, afterDecision: true},
		"published earlier":               {ready: -3 * time.Second, marked: -2 * time.Second},
		"marked after an interruption":    {ready: -time.Second, marked: time.Hour, unknown: true, afterDecision: true},
		"its mark follows a fast clock":   {ready: 50 * time.Second, marked: 50 * time.Second, unknown: true, afterDecision: true},
		"dated in the future":             {ready: time.Hour, marked: time.Second, unknown: true, afterDecision: true},
		"undated, and marked much later":  {marked: time.Hour, stored: true, unknown: true, afterDecision: true},
		"a status, and dated earlier":     {ready: -time.Second},
		"a status, and dated just later":  {ready: 50 * time.Second, unknown: true},
		"a status, and dated much later":  {ready: time.Hour, stored: true, unknown: true, afterDecision: true},
		"a status, and dated in a year":   {ready: 365 * 24 * time.Hour, unknown: true},
		"a status, in a zone ahead":       {ready: 14 * time.Hour, zoneless: true, unknown: true},
		"a status, later than every zone": {ready: 16 * time.Hour, zoneless: true, stored: true, unknown: true, afterDecision: true},
		"no time at all":                  {unknown: true},
	} {
		r := markedRow{MarkedRow: outboxsql.MarkedRow{Ready: at(c.ready), Marked: at(c.marked)}, zoneless: c.zoneless, readAt: time.Now()}
		got := [...]bool{r.isStoredAfter(moment), r.isMarkedAfter(knownUntil{moment, false}), r.isMarkedAfter(knownUntil{moment, true})}
		if want := [...]bool{c.stored, c.unknown, c.afterDecision}; got != want {
			t.Errorf("%s: got %v, want %v", name, got, want)
		}
	}
}

func TestFromWhenAStreamHasEveryMessage(t *testing.T) {
	t.Parallel()
	first, last := time.Unix(10, 0), time.Unix(20, 0)
	for name, c := range map[string]struct {
		first, last, messages uint64
		want                  time.Time
	}{
		"never used":          {0, 0, 0, time.Time{}},
		"complete":            {1, 5, 5, time.Time{}},
		"the oldest are gone": {3, 5, 3, first},
		"some are gone":       {1, 5, 4, last},
		"all are gone":        {6, 5, 0, last},
	} {
		at, all := completeAfter(publish.State{First: c.first, Last: c.last, Messages: c.messages, FirstAt: first, LastAt: last})
		if !at.Equal(c.want) || all != c.want.IsZero() {
			t.Errorf("%s: got %v, %t", name, at, all)
		}
	}
}
