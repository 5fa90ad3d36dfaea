package detect_test

import (
	"strings"
	"testing"

	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/operate/detect"
)

// decided returns the keys of the source that a draft sets or asks for.
func decided(d config.Draft) string {
	var parts []string
	for _, key := range []string{"slot.snapshot", "poll.published"} {
		if value := d.Values[key]; value != "" {
			parts = append(parts, value)
		}
	}
	for _, q := range d.Questions {
		parts = append(parts, q.Key+"?")
	}
	return strings.Join(parts, " ")
}

func TestDraftSkipsDeletesAndReleasesNoRowByItself(t *testing.T) {
	const wal, poll = false, true
	unordered := detect.Find{HasRows: true, Numbering: "ALTER"}
	for name, c := range map[string]struct {
		polls bool
		finds []detect.Find
		want  string
	}{
		"ordinary rows":                   {wal, []detect.Find{{HasRows: true}}, "publish"},
		"rows without an order":           {wal, []detect.Find{unordered}, "slot.snapshot?"},
		"beside ordinary rows":            {wal, []detect.Find{unordered, {HasRows: true}}, "slot.snapshot?"},
		"no order, and no rows":           {wal, []detect.Find{{Numbering: "ALTER"}}, "publish"},
		"no order in a source that runs":  {wal, []detect.Find{{HasRows: true, Numbering: "ALTER", Streamed: true}}, ""},
		"a mark":                          {poll, []detect.Find{{Marks: true}}, "publish"},
		"no mark":                         {poll, []detect.Find{{}}, "publish poll.published?"},
		"its relay deletes":               {poll, []detect.Find{{Deletes: true}}, "publish delete"},
		"only one relay deletes":          {poll, []detect.Find{{Deletes: true}, {}}, "publish poll.published?"},
		"polling deletes already":         {poll, []detect.Find{{Polled: true}}, "publish delete"},
		"rows wait":                       {wal, []detect.Find{{Waits: "drafts"}}, "publish source.kind?"},
		"rows wait in a source that runs": {wal, []detect.Find{{Waits: "drafts", Streamed: true}}, "publish"},
		"polling holds them":              {poll, []detect.Find{{Waits: "drafts", Marks: true}}, "publish"},
	} {
		if got := decided(detect.Draft(c.finds, nil, c.polls)); got != c.want {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}

func TestDraftNamesTheMetricForLagIfASlotLeavesAMarkUnset(t *testing.T) {
	finds := []detect.Find{{Marks: true, Keys: map[string]any{"published.column": "sent_at"}}}
	for _, polls := range []bool{false, true} {
		notes := strings.Join(detect.Draft(finds, nil, polls).Notes, "\n")
		if strings.Contains(notes, "never sets sent_at: for the lag, watch the metric outbox_oldest_unpublished_age_seconds") == polls {
			t.Errorf("polling %t: %s", polls, notes)
		}
	}
}

func TestQuoteInOneNameLeavesOtherTablesUsable(t *testing.T) {
	usable, skipped := detect.Usable([]detect.Find{{Table: `a."b`}, {Table: "a.b"}}, false)
	if len(usable) != 1 || usable[0].Table != "a.b" || len(skipped) != 1 {
		t.Errorf("usable %+v, skipped %+v", usable, skipped)
	}
}
