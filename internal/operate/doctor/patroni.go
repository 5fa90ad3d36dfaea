package doctor

import (
	"context"
	"encoding/json"
	"fmt"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/internal/pg/pgquote"
	"github.com/tidegate-cdc/tidegate/internal/retry"
	"github.com/tidegate-cdc/tidegate/internal/slotmonitor"
	"github.com/tidegate-cdc/tidegate/internal/text/shquote"
	"github.com/tidegate-cdc/tidegate/slot"
)

const patroniGuide = "docs/high-availability.md"

// checkPatroni checks that Patroni keeps the slot. SQL shows Patroni's settings only to a superuser, but a copy of the slot proves them too.
func checkPatroni(ctx context.Context, f *Facts) []Finding {
	name := f.slot.Slot
	if !f.database.patroni {
		return one(ok("no session of Patroni is connected"))
	}
	if slotmonitor.IsCopied(ctx, f.sql, name) {
		return one(ok("Patroni manages the server, and a replica has a current copy of slot %s", name))
	}

	listed, known := patroniLists(ctx, f.sql, f.slot.Slot, f.database)
	if listed {
		return one(ok("Patroni manages the server, and lists slot %s", name))
	}

	seen := fmt.Sprintf("Patroni manages the server, and nothing shows that it lists slot %s", name)
	if known {
		seen = fmt.Sprintf("Patroni manages the server, and does not list slot %s", name)
	}
	return one(found(Warn, seen, listInPatroni(f.slot.Slot, f.server)...))
}

// patroniLists reads Patroni's copy of its settings in the data folder.
// listed reports whether they have the slot. known is false if they cannot be read, and listed is then false too.
func patroniLists(ctx context.Context, sql *pgx.Conn, slotName string, db database) (listed, known bool) {
	if !db.super {
		return false, false
	}

	var text []byte
	if err := sql.QueryRow(ctx, "SELECT pg_read_binary_file('patroni.dynamic.json')").Scan(&text); err != nil {
		return false, false
	}

	var settings struct {
		Slots map[string]json.RawMessage `json:"slots"`
	}
	if err := json.Unmarshal(text, &settings); err != nil {
		return false, false
	}
	return settings.Slots[slotName] != nil, true
}

// listInPatroni returns the steps after which Patroni keeps the slot, and copies it to the replicas.
func listInPatroni(slotName string, server *slot.Server) (fix []Step) {
	if server.Slot == nil {
		fix = append(fix, step(Do, "start the bridge first, so that it creates the slot after the publication"))
	}
	if server.Version >= 170000 {
		fix = append(fix, step(Do, "from PostgreSQL 17 on, decide who copies the slot: see %s", patroniGuide))
	}
	key := "slots." + slotName
	return append(fix,
		step(Do, "unless it is listed: patronictl edit-config -s %[1]s.type=logical -s %[1]s.plugin=pgoutput -s %s; with an operator, add it to Patroni's slots in the manifest",
			key, shquote.Word(key+".database="+server.Database)),
		step(Do, "list the replicas in postgres.url, so that doctor sees their copies of the slot"))
}

// mayBePatronis reports whether Patroni may have created the slot before the first start.
func (f *Facts) mayBePatronis() bool {
	if !f.database.patroni || !f.lacksCheckpoint() {
		return false
	}
	return f.usableSlot() && f.server.Slot.ActivePID == 0
}

// keepPatroniSlot returns the steps of a first start on such a slot. Patroni would drop a slot of another name.
func (f *Facts) keepPatroniSlot() []Step {
	fix := []Step{step(Do, "if Patroni has created slot %s for this source before the publication, drop it once the publication exists, and Patroni creates it again",
		f.slot.Slot).withSQL("SELECT pg_drop_replication_slot(" + pgquote.Literal(f.slot.Slot) + ");")}
	fix = append(fix, orderRows(f.outboxes, f.tables)...)
	fix = append(fix, step(Config, "slot.snapshot: skip"))
	if keepsRows(f.config) {
		fix = append(fix, step(Command, "tidegate verify --repair --all"))
	}
	return append(fix, step(Do, "keep slot.name if Patroni lists this slot: it drops slots that it does not list (%s)", patroniGuide))
}

// patroniRound is longer than Patroni's default loop_wait of 10 seconds.
const patroniRound = 15 * time.Second

// patroniNamesNoReplica reports whether the server has the setting of Patroni's strict mode without a synchronous replica.
func patroniNamesNoReplica(server *slot.Server, db database) bool {
	return db.patroni && server != nil && server.SynchronousNames == "*"
}

// awaitPatroni gives Patroni one round to name a replica that has just connected, as after a switchover.
// It then reads the server again, because a bridge may have taken or moved the slot meanwhile.
func (f *Facts) awaitPatroni(ctx context.Context) {
	if len(f.database.standbys) == 0 || !patroniNamesNoReplica(f.server, f.database) {
		return
	}
	f.awaitNamedReplica(ctx)
	ctx, cancel := context.WithTimeout(ctx, gatherTimeout)
	defer cancel()
	f.server, f.serverErr = readServer(ctx, f.sql, f.polls(), f.slot)
}

// awaitNamedReplica reads synchronous_standby_names into f.server until it is no longer *, for at most patroniRound. An error only ends the wait.
func (f *Facts) awaitNamedReplica(ctx context.Context) {
	end := time.Now().Add(patroniRound)
	ctx, cancel := context.WithDeadline(ctx, end.Add(gatherTimeout)) // a cancelled statement would close the connection
	defer cancel()
	for patroniNamesNoReplica(f.server, f.database) && time.Now().Before(end) {
		err := f.sql.QueryRow(ctx, "SHOW synchronous_standby_names").Scan(&f.server.SynchronousNames)
		if err != nil || retry.Sleep(ctx, 250*time.Millisecond) != nil {
			return
		}
	}
}

// nameReplica returns the step after which Patroni names a synchronous replica.
func nameReplica(db database) Step {
	if len(db.standbys) == 0 {
		return step(Do, "bring a replica back: Patroni sets * while none is synchronous. A running bridge waits until then")
	}
	return step(Do, "replicas are connected (%s), but Patroni has named none as synchronous: check that synchronous_mode is on, "+
		"and look for lag or the tag nosync in patronictl list. A running bridge waits until one is named", strings.Join(db.standbys, ", "))
}

// patroniSetting returns the steps that change a server setting which Patroni manages.
func patroniSetting(name, value string, restart bool) []Step {
	fix := []Step{step(Do, "patronictl edit-config -p %s; with an operator, set that parameter in the manifest", shquote.Word(name+"="+value))}
	if restart {
		fix = append(fix, step(Restart, "restart PostgreSQL with patronictl restart"))
	}
	return fix
}
