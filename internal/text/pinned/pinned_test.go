package pinned_test

import (
	"strings"
	"testing"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/pg/slotlock"
	"github.com/tidegate-cdc/tidegate/internal/state/parking"
	"github.com/tidegate-cdc/tidegate/internal/text/pinned"
	"github.com/tidegate-cdc/tidegate/publish"
	"github.com/tidegate-cdc/tidegate/slot"
)

// Releases store or serve these words. Never change what a case expects.
func TestWordsAreThoseOfTheReleases(t *testing.T) {
	for _, c := range []struct{ got, want string }{
		{pinned.CheckMessage + pinned.WholeMessage + pinned.HasSize, "check message: headers and body has "},
		{pinned.OfRow("7", "public.outbox"), "publish row 7 of public.outbox: "},
		{pinned.TableAddedWhen, "it is added when "},
		{pinned.InboxReader, "tidegate inbox "},
		{pinned.Walsender, "pid "},
		{(&slotlock.HeldError{PID: 7, Client: "app"}).Holder(), "pid 7 (app)"},
		{pinned.OpenSQL, "open SQL connection: "},
		{pinned.OpenReplication, "open replication connection: "},
		{pinned.RefusedByPostgres, "check PostgreSQL: "},
		{pinned.UseJetStream, "use JetStream at "},
		{pinned.WithoutJetStream, "the server runs without it"},
		{parking.IncompleteColumn, "tidegate: incomplete"},
		{publish.ReasonStreamFull, "stream_full"},
		{publish.ParkedBucket, "tidegate_parked"},
	} {
		if c.got != c.want {
			t.Errorf("got %q, want %q", c.got, c.want)
		}
	}
}

func TestErrorsBeginWithTheirPinnedWords(t *testing.T) {
	for want, err := range map[string]error{
		pinned.CheckMessage + pinned.WholeMessage + pinned.HasSize: &publish.LimitError{What: pinned.WholeMessage, Size: 2, Limit: 1, Of: "max_payload"},
		pinned.OfRow("7", "public.outbox"):                         &event.PoisonError{Table: "public.outbox", ID: "7", Column: "payload"},
		pinned.RefusedByPostgres:                                   &slot.RefusedError{Check: "PostgreSQL"},
	} {
		if !strings.HasPrefix(err.Error(), want) {
			t.Errorf("%q does not begin with %q", err, want)
		}
	}
}
