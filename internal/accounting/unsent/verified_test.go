package unsent

import (
	"strings"
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/accounting/records"
	"github.com/tidegate-cdc/tidegate/internal/config"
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
