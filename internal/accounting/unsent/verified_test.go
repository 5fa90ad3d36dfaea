package unsent

import (
	"strings"
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/accounting/records"
	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
	"github.com/tidegate-cdc/tidegate/internal/source"
)

func TestVerificationByAnotherInstanceCountsOnlyIfItCoversOurFilter(t *testing.T) {
	only := func(types string) map[string][]string { return map[string][]string{"type": strings.Fields(types)} }
	c := Counter{Source: &source.Source{Config: &config.Config{}}}
	c.Source.Config.Slot.VerifyInterval = time.Minute
	ours := &source.Outbox{Config: &config.Outbox{}, Table: &event.Table{Only: only("order cart")}}
	for theirs, want := range map[string]bool{"cart order": true, "order cart user": true, "order": false, "order user": false, "user": false} {
		shown := c.verification(ours, records.Verified{Only: only(theirs), Since: time.Unix(1, 0), Found: 7}, nil)
		if counts := shown.Rows == 7; counts != want {
			t.Errorf("the verification of %q is shown as %+v", theirs, shown)
		}
	}
}

func TestVerificationShowsEveryReasonForDoubt(t *testing.T) {
	c := Counter{Source: &source.Source{Config: &config.Config{}}}
	c.Source.Config.Slot.VerifyInterval = time.Minute
	outbox := &source.Outbox{Config: &config.Outbox{}, Table: &event.Table{}}
	began := time.Unix(1, 0)
	for want, record := range map[string]records.Verified{
		"":                     {Since: began},
		records.VerifyNotBegun: {},
		records.VerifyNoIndex:  {Since: began, UpTo: began, Obstacle: records.VerifyNoIndex},
		records.VerifyRemoved:  {Since: began, UpTo: began, Lapse: records.VerifyRemoved},
		records.VerifyMissing:  {Since: began, Lapse: records.VerifyRemoved, Missing: outboxsql.MissingRows{Ranges: []outboxsql.Range{{}}}},
	} {
		record.Uncompared.Rows = 3
		if shown := c.verification(outbox, record, nil); shown.Reason != want || shown.NotCompared != 3 || !shown.UpTo.Equal(record.UpTo) {
			t.Errorf("shown %#v, want the reason %q", shown, want)
		}
	}
}
