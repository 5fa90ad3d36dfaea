package instance

import (
	"fmt"
	"slices"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/bridge/inflight"
	"github.com/tidegate-cdc/tidegate/internal/geometry"
	"github.com/tidegate-cdc/tidegate/internal/process/health"
	"github.com/tidegate-cdc/tidegate/internal/source"
)

const (
	// unusableToWarn is how many different features of a run start the warning.
	unusableToWarn = 5
	// usableToEnd is how many usable geometries in a row end a run.
	usableToEnd = 5
	// unusableExpiry ends the warning of an instance that gets no more events, such as one that has become a standby.
	unusableExpiry = time.Hour
	// unusableLogInterval is the least time between two log records for a table.
	unusableLogInterval = 10 * time.Minute
)

// unusableRun follows a run of events with unusable geometries. Deleted features, NULL and empty geometries neither extend nor end it.
type unusableRun struct {
	features []string    // ids, at most unusableToWarn
	usable   int         // geometries since the last unusable one
	expiry   *time.Timer // nil until the run is reported
	logged   time.Time
}

func (u *unusableRun) observe(r *Resources, row *inflight.Row, f *geometry.Feature) {
	switch {
	case source.IsUnusable(f):
		u.usable = 0
		id := string(row.Event.AggregateID)
		if len(u.features) < unusableToWarn && !slices.Contains(u.features, id) {
			u.features = append(u.features, id)
		}
		if len(u.features) == unusableToWarn {
			u.warn(r, row.Outbox, f, row.LookupSQLState())
		}
	case f.HasPoint && len(u.features) > 0:
		u.usable++
		if u.usable == usableToEnd {
			u.end(r.Health, row.Outbox)
		}
	}
}

func (u *unusableRun) warn(r *Resources, o *source.Outbox, f *geometry.Feature, sqlState string) {
	table := o.Table.Name
	if u.expiry == nil {
		u.expiry = time.AfterFunc(unusableExpiry, func() { showUnusable(r.Health, table, "") })
	}
	u.expiry.Reset(unusableExpiry)

	cause, fix := o.WhyUnusable(f, sqlState)
	showUnusable(r.Health, table, fmt.Sprintf("geometries of %s are unusable: %s; %s", o.Features.Table, cause, fix))
	if time.Since(u.logged) >= unusableLogInterval {
		u.logged = time.Now()
		r.Log.Warn("geometries are unusable; events are published without them",
			"table", o.Features.Table, "geometry_status", string(f.Status), "cause", cause, "hint", fix)
	}
}

func (u *unusableRun) end(h *health.Health, o *source.Outbox) {
	if u.expiry != nil {
		u.expiry.Stop()
		showUnusable(h, o.Table.Name, "")
	}
	*u = unusableRun{logged: u.logged}
}

// showUnusable sets the restriction of a table, or ends it if why is "".
func showUnusable(h *health.Health, table, why string) {
	h.Degrade(health.ProblemGeometry+" "+table, why)
}
