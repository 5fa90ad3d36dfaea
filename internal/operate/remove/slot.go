package remove

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/internal/compare/history"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgquote"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgsession"
	"github.com/tidegate-cdc/tidegate/internal/pg/slotlock"
	"github.com/tidegate-cdc/tidegate/internal/process/exitcode"
	"github.com/tidegate-cdc/tidegate/publish"
	"github.com/tidegate-cdc/tidegate/slot"
)

// usesSlot reports whether slot.name and the publications mean anything. For a source that only polls, they may be another one's.
func (r *Removal) usesSlot() bool { return !r.source.Polls() || r.hasUsedSlot }

// slotsSource returns the other source whose checkpoint names the slot, or "".
// If this source's checkpoint names the slot too, another wins only if it was published from this server, and that is in doubt for this source.
func (r *Removal) slotsSource() string {
	here := history.Named(r.server, r.source.Slot.Slot)
	named := history.Relate(r.checkpoint, here).OfSlot()
	for _, o := range r.others {
		outranks := !named || r.ownerDoubt != "" && o.Server.Is(&r.here) // the source of a clone names the same slot
		if outranks && history.Relate(&publish.Checkpoint{Identity: o.Identity}, here).OfSlot() {
			return o.Source
		}
	}
	return ""
}

// ownsSlot reports whether the slot exists in this database, and no other source has it. True implies that r.server.Slot is not nil. Before
// readOwner no other source is known.
func (r *Removal) ownsSlot() bool {
	inDatabase := r.server.Slot != nil && r.server.Slot.Database == r.server.Database
	return r.usesSlot() && inDatabase && r.slotsSource() == ""
}

// planSlot plans to drop the source's slot, and then its publications. These stay if any slot of the database does, because PostgreSQL does not
// record which publications a slot reads. It sets r.otherSlot also for a polling source, because planRoles needs it.
func (r *Removal) planSlot(ctx context.Context) error {
	const others = "SELECT coalesce(min(slot_name::text), '') FROM pg_replication_slots WHERE database = current_database() AND NOT (slot_name = $1 AND $2)"
	c := r.source.Config.Slot
	if err := r.sql.QueryRow(ctx, others, c.Name, r.ownsSlot()).Scan(&r.otherSlot); err != nil {
		return fmt.Errorf("look for other slots: %w", err)
	}
	if !r.usesSlot() {
		return nil
	}

	publications, err := r.readPublications(ctx)
	if err != nil {
		return err
	}

	switch {
	case r.ownsSlot():
		if err := r.planDrop(ctx); err != nil {
			return err
		}
		r.reportUndelivered(ctx, publications)
	case r.server.Slot == nil:
	case r.slotsSource() != "":
		r.keep("slot %s, which belongs to source %s", c.Name, r.slotsSource())
	default:
		r.keep("slot %s, which is not of this database", c.Name)
	}

	for _, p := range publications {
		switch {
		case r.otherSlot != "":
			r.keep("publication %s, because slot %s may read it", p.Name, r.otherSlot)
		case r.resets():
			if err := r.resetPublication(ctx, p.Name); err != nil {
				return err
			}
		default:
			r.dropPublication(r.sql, p)
		}
	}
	return nil
}

func (r *Removal) dropPublication(conn *pgx.Conn, p publication) {
	r.addSQL(conn, "publication "+p.Name, p.dropSQL(), p.Owned)
	step := &r.Steps[len(r.Steps)-1]
	step.dropsPublication = true
	step.Owner = p.Owner
}

type publication struct {
	Name  string
	Owned bool // by the role of the connection
	Owner string
}

func (p publication) dropSQL() string { return "DROP PUBLICATION IF EXISTS " + pgquote.Ident(p.Name) }

func (r *Removal) publicationNames() []string {
	c := r.source.Config.Slot
	return []string{c.Publication, c.FeaturesPublication, c.TablesPublication}
}

// readPublications returns those of the configured publications that exist.
func (r *Removal) readPublications(ctx context.Context) ([]publication, error) {
	const query = "SELECT pubname, pg_has_role(pubowner, 'USAGE'), pg_get_userbyid(pubowner) FROM pg_publication WHERE pubname = ANY($1) ORDER BY 1"
	rows, _ := r.sql.Query(ctx, query, r.publicationNames()) // CollectRows returns the error
	publications, err := pgx.CollectRows(rows, pgx.RowToStructByPos[publication])
	if err != nil {
		return nil, fmt.Errorf("read the publications: %w", err)
	}
	return publications, nil
}

// planDrop adds the step that drops the slot. It is ByHand if neither the bridge's role nor the administrator of a reset may replicate.
func (r *Removal) planDrop(ctx context.Context) error {
	bridgeMay, err := mayReplicate(ctx, r.sql, r.role)
	adminMay := false
	if err == nil && r.resets() {
		adminMay, err = mayReplicate(ctx, r.admin, "")
	}
	if err != nil {
		return fmt.Errorf("read the rights of the role: %w", err)
	}

	drop := func(ctx context.Context, lock *slotlock.Lock) error {
		if bridgeMay {
			return r.dropPlannedSlot(ctx, lock, r.sql) // admitBridge may have replaced r.sql since the plan
		}
		return r.dropPlannedSlot(ctx, lock, r.admin)
	}
	r.Steps = append(r.Steps, Step{What: "slot " + r.source.Slot.Slot, SQL: r.dropSlot(), ByHand: !bridgeMay && !adminMay, run: drop})
	if r.patroni {
		r.risk("%s", r.unlistSlot())
		r.keep("any entry of slot %s in Patroni, which brings the slot back until you remove it", r.source.Slot.Slot)
	}
	return nil
}

// takeLock keeps every other process from starting or recovering the source until the removal has ended. Without a replication connection,
// as when the role has lost that right, the removal goes on with slotlock.None. So does that of a source without a slot of its own.
func (r *Removal) takeLock(ctx context.Context) (*slotlock.Lock, error) {
	if !r.usesSlot() || r.slotsSource() != "" {
		return slotlock.None, nil
	}
	lock, err := r.source.Lock(ctx, r.sql)
	if err == nil {
		return lock, nil
	}
	if _, isHeld := errors.AsType[*slotlock.HeldError](err); isHeld {
		return nil, err
	}
	if _, isRefused := errors.AsType[*slot.RefusedError](err); !isRefused {
		r.source.Log.Warn("cannot take the start lock; continuing without it", "slot", r.source.Slot.Slot, "reason", err.Error())
	}
	return slotlock.None, nil
}

// dropPlannedSlot drops the slot that the plan has found, and no other of that name. It uses conn if the start lock is not held.
func (r *Removal) dropPlannedSlot(ctx context.Context, lock *slotlock.Lock, conn *pgx.Conn) (err error) {
	confirmed := r.server.Slot.Confirmed
	dropped := false
	if lock != slotlock.None {
		dropped, err = lock.DropSlot(ctx, confirmed)
	} else {
		err = conn.QueryRow(ctx, "SELECT ("+slotlock.DropSQL(r.source.Slot.Slot, confirmed)+") > 0").Scan(&dropped)
	}
	if err == nil && !dropped {
		return &exitcode.Error{Code: exitcode.Usage, Err: errors.New("another process has changed the slot in the meantime")}
	}
	return err
}

// mayReplicate reports whether a role exists, and may use slots. "" stands for the role of the connection.
func mayReplicate(ctx context.Context, conn *pgx.Conn, role string) (may bool, err error) {
	const query = `SELECT EXISTS (SELECT FROM pg_roles WHERE rolname = coalesce(nullif($1, ''), current_user)
		AND (rolreplication OR rolsuper OR pg_has_role(oid, to_regrole('rds_replication'), 'MEMBER')))`
	err = conn.QueryRow(ctx, query, role).Scan(&may)
	return may, err
}

func (r *Removal) dropSlot() string {
	return "SELECT pg_drop_replication_slot(" + pgquote.Literal(r.source.Slot.Slot) + ")"
}

func (r *Removal) unlistSlot() string {
	return fmt.Sprintf("Patroni creates slot %[1]s again if it lists it, and WAL then fills the disk. Once the bridge has caught up, remove the entry "+
		"from your operator's manifest, or with: patronictl edit-config -s slots.%[1]s=null", r.source.Slot.Slot)
}

// adviseWithoutNATS adds to an error of NATS how to drop the idle slot by hand. Only NATS could prove whose it is.
func (r *Removal) adviseWithoutNATS(err error) error {
	failure, coded := errors.AsType[*exitcode.Error](err)
	if !coded || failure.Code != exitcode.NATS || r.server == nil {
		return err
	}
	if !r.ownsSlot() || r.server.Slot.ActivePID != 0 {
		return err
	}
	hint := fmt.Sprintf("%s. Slot %s retains WAL meanwhile. If NATS is gone for good, no bridge needs the slot, and you give up its unpublished events, run: %s",
		failure.Hint, r.source.Slot.Slot, r.dropSlot())
	if r.patroni {
		hint += "; " + r.unlistSlot()
	}
	return &exitcode.Error{Code: failure.Code, Err: failure.Err, Hint: hint}
}

func (r *Removal) addSQL(conn *pgx.Conn, what, sql string, may bool) {
	r.Steps = append(r.Steps, Step{What: what, SQL: sql, ByHand: !may, run: func(ctx context.Context, _ *slotlock.Lock) error {
		return execute(ctx, conn, sql)
	}})
}

// execute runs statements in one transaction.
func execute(ctx context.Context, conn *pgx.Conn, sql string) error {
	return pgx.BeginFunc(ctx, conn, func(tx pgx.Tx) error { return executeIn(ctx, tx, sql) })
}

// executeIn runs statements at the start of a transaction.
func executeIn(ctx context.Context, tx pgx.Tx, sql string) error {
	_, err := tx.Exec(ctx, "SET TRANSACTION READ WRITE; "+sql, pgx.QueryExecModeSimpleProtocol)
	return err
}

// reportUndelivered says what becomes of the changes that the slot has not delivered.
func (r *Removal) reportUndelivered(ctx context.Context, publications []publication) {
	if r.ownerDoubt == "" && r.isDrained(ctx, publications) { // another environment's slot is not even read
		return
	}
	onlyInSlot := slices.Concat(r.source.LeftOut(), r.source.TableNames())
	switch {
	case len(onlyInSlot) > 0:
		r.risk("slot %s may hold events of %s that exist nowhere else. To publish them, run the bridge until it has caught up",
			r.source.Slot.Slot, strings.Join(onlyInSlot, ", "))
	case r.resets():
		r.risk("slot %s may hold events that are not published yet", r.source.Slot.Slot)
	default:
		r.keep("the outbox rows that were written since the bridge stopped, which are not published")
	}
}

// isDrained reports whether the slot certainly holds no change of a row. It does not advance the slot. It is false after an error, with too much
// to decode, or if a publication is missing. False is the safe answer: the plan then warns of those changes.
func (r *Removal) isDrained(ctx context.Context, publications []publication) (drained bool) {
	const query = `SELECT count(*) < 100000 AND count(*) FILTER (WHERE chr(get_byte(data, 0)) IN ('I', 'U', 'D', 'T')) = 0
		FROM pg_logical_slot_peek_binary_changes($1, NULL, 100000, 'proto_version', '1', 'publication_names', $2)`
	var names []string
	for _, p := range publications {
		names = append(names, p.Name)
	}
	complete := slices.Contains(names, r.source.Slot.Publication) && (len(r.source.Tables) == 0 || slices.Contains(names, r.source.Config.Slot.TablesPublication))
	if !complete {
		return false
	}
	err := pgx.BeginFunc(ctx, r.sql, pgsession.Within(ctx, 10*time.Second, func(tx pgx.Tx) error {
		return tx.QueryRow(ctx, query, r.source.Slot.Slot, pgquote.Idents(names...)).Scan(&drained)
	}))
	return err == nil && drained
}
