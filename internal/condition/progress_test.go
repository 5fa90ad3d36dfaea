package condition

import (
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/slotmonitor"
)

func TestOnlyRowsThatLeaveTheBacklogAreProgress(t *testing.T) {
	for name, c := range map[string]struct {
		// These are the changes in each minute.
		rows, seconds slotmonitor.Number
		standsStill   bool
	}{
		"nothing changes":                  {rows: 0, seconds: 60, standsStill: true},
		"the application goes on writing":  {rows: 5, seconds: 60, standsStill: true},
		"rows of the same time are sent":   {rows: -5, seconds: 60},
		"rows come faster than they leave": {rows: 5, seconds: 30},
	} {
		var p progress
		f := &Facts{Now: time.Unix(0, 0), Backlog: &slotmonitor.Backlog{Rows: 100, Age: 1}}
		for range 10 {
			f.Now = f.Now.Add(time.Minute)
			f.Backlog.Rows += c.rows
			f.Backlog.Age += c.seconds
			p.observe(f)
		}

		if got := p.standsStill(f); got != c.standsStill {
			t.Errorf("%s: a standstill is reported: %t", name, got)
		}
	}
}
