package consumers

import (
	"strings"
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/inbox"
	"github.com/tidegate-cdc/tidegate/internal/process/inboxnote"
	"github.com/tidegate-cdc/tidegate/internal/process/receiver"
)

func TestRunningInboxReportsItsOwnProblems(t *testing.T) {
	var self Self
	for _, step := range []struct {
		at, readUntil int
		stats         inbox.Stats
		cause         string
		notes         inboxnote.Notes
		want          string
	}{
		{at: 55, readUntil: 0},
		{at: 61, readUntil: 10},
		{at: 67, readUntil: 10, want: "late critical"},
		{at: 70, readUntil: 70, stats: inbox.Stats{Parked: 1}, cause: receiver.Refusing, want: "wait warn failures warn"},
		{at: 90, readUntil: 70, want: "late warn"},
		{at: 91, readUntil: 91, stats: inbox.Stats{Missed: 1}, want: "loss warn"},
		{at: 400, readUntil: 400, stats: inbox.Stats{Missed: 1}, want: "loss warn"},
		{at: 500, readUntil: 500, stats: inbox.Stats{Missed: 1}},
		{at: 501, readUntil: 501, stats: inbox.Stats{Missed: 2}, want: "loss warn"},
		{at: 502, readUntil: 502, notes: inboxnote.Notes{inboxnote.LostAt: 1, inboxnote.Now: 20_000}, want: "loss critical"},
		{at: 503, readUntil: 503, notes: inboxnote.Notes{inboxnote.RivalAt: 1, inboxnote.Now: 5}, want: "rival warn"},
	} {
		progress := inbox.Progress{ReadUntil: minute(step.readUntil), MaxAge: time.Hour}
		var got []string
		for _, p := range self.Judge(step.stats, progress, receiver.Wait{Cause: step.cause}, step.notes, minute(step.at)) {
			got = append(got, string(p.Kind), string(p.Level))
		}
		if strings.Join(got, " ") != step.want {
			t.Errorf("minute %d: got %q, want %q", step.at, got, step.want)
		}
	}
}
