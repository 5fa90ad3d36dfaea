package maintain

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/tidegate-cdc/tidegate/decoder"
	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/accounting/records"
	"github.com/tidegate-cdc/tidegate/internal/accounting/unsent"
	"github.com/tidegate-cdc/tidegate/internal/bridge/wal/format1"
	"github.com/tidegate-cdc/tidegate/internal/compare/history"
	"github.com/tidegate-cdc/tidegate/internal/errorpolicy"
	"github.com/tidegate-cdc/tidegate/internal/incident"
	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
	"github.com/tidegate-cdc/tidegate/internal/process/exitcode"
	"github.com/tidegate-cdc/tidegate/internal/retry"
	"github.com/tidegate-cdc/tidegate/internal/state/parking"
	"github.com/tidegate-cdc/tidegate/internal/text/stray"
	"github.com/tidegate-cdc/tidegate/publish"
	"github.com/tidegate-cdc/tidegate/slot"
)

// proof holds what shows that rows are published. published and missing are SQL conditions on a row t of an outbox.
type proof struct {
	published string
	// missing is true for unpublished rows. It is valid only if the table was locked against writes before the proof was made:
	// with a slot every row is published then, and missing only detects another server.
	missing string
	// parked holds the ids of the rows that are still to be published from the bucket of parked rows, by table.
	parked map[string][]string
	// obstacles holds why the proof does not hold for an outbox, by table.
	obstacles map[string]error
}

// prove returns a proof of what is published now. With a slot it waits until everything that is committed now is published, but not
// longer than m.Timeout. It sets outbox.reasons for each of tables, which may be nil.
// If that fails for an outbox, its reasons stay nil, and the error goes into outbox.unproven.
func (m *Maintainer) prove(ctx context.Context, tables []*outbox) (*proof, error) {
	if m.Source.Polls() {
		return m.provePolled(ctx, tables)
	}

	if _, err := m.inspectSlot(ctx); err != nil {
		return nil, err
	}
	// Without NATS the slot does not advance, so the connection comes before the wait for it.
	conn, err := m.dialNATS(ctx)
	if err != nil {
		return nil, err
	}
	defer conn.Close()

	// The server takes the snapshot before it reads the LSN. So the commits of all transactions before the snapshot's xmin lie before
	// the LSN, those of their subtransactions too.
	var (
		horizon     int64
		lsn, server string
	)
	const query = `SELECT pg_snapshot_xmin(pg_current_snapshot())::text::bigint, pg_current_wal_insert_lsn()::text, pg_postmaster_start_time()::text`
	if err := m.read.QueryRow(ctx, query).Scan(&horizon, &lsn, &server); err != nil {
		return nil, fmt.Errorf("read current snapshot and LSN: %w", err)
	}
	upto, err := decoder.ParseLSN(lsn)
	if err != nil {
		return nil, err
	}
	srv, err := m.awaitConfirmed(ctx, upto)
	if err != nil {
		return nil, err
	}

	p := proofBelow(horizon, server)
	cp, err := m.readCheckpoint(ctx, conn, srv, upto)
	if err != nil {
		return nil, err
	}

	if p.obstacles, err = m.findObstacles(cp); err != nil {
		return nil, err
	}

	search := &unsent.Search{Source: m.Source, NATS: conn}
	for _, t := range tables {
		if p.obstacles[t.Table] == nil {
			m.giveUp(ctx, t, m.findKeepReasons(ctx, search, cp, t))
		}
	}
	search.Finish(ctx)
	if err := m.readParked(ctx, conn, cp, p); err != nil { // after the streams, which count a parked row as stored
		return nil, err
	}
	for _, t := range tables {
		m.giveUp(ctx, t, p.obstacles[t.Table])
	}
	return p, nil
}

// dialNATS connects to NATS. Its hint says why that is needed, because the job of maintain may have been given only a role in PostgreSQL.
func (m *Maintainer) dialNATS(ctx context.Context) (*publish.Conn, error) {
	conn, err := m.Source.DialNATS(ctx, publish.Hooks{})
	if err == nil || errors.Is(err, context.Canceled) {
		return conn, err
	}
	failed := errorpolicy.ToExit(errorpolicy.FromNATS(err))
	return nil, &exitcode.Error{
		Code: exitcode.Code(failed), Err: errorpolicy.FromNATS(err),
		Hint: exitcode.Hint(failed) + ". Only NATS knows whether a recovery needs the rows, so give maintain the bridge's nats.url and credentials",
	}
}

// giveUp keeps all rows of an outbox for this run, unless err is nil.
func (m *Maintainer) giveUp(ctx context.Context, t *outbox, err error) {
	if err != nil {
		t.reasons = nil
		t.unproven = m.noteWait(ctx, fmt.Errorf("no row of %s is deleted: %w", t.Table, err))
	}
}

// proofBelow returns the proof for the rows of the transactions below horizon. It holds only on the server that was started at the given time:
// a pooler may lead to another server after a failover, where the same ids can belong to other transactions.
func proofBelow(horizon int64, started string) *proof {
	return &proof{
		published: fmt.Sprintf("pg_postmaster_start_time() = '%s' AND %s < %d", started, outboxsql.RowXID, horizon),
		missing:   fmt.Sprintf("pg_postmaster_start_time() <> '%s'", started),
	}
}

// inspectSlot reads the state of the slot. It returns an error if there is none, or if it cannot be used.
func (m *Maintainer) inspectSlot(ctx context.Context) (*slot.Server, error) {
	srv, err := slot.Inspect(ctx, m.read, m.Source.Slot)
	if err == nil {
		err = srv.Check(m.Source.Slot)
	}
	if err == nil && srv.Slot == nil {
		err = &slot.MissingSlotError{Slot: m.Source.Slot.Slot}
	}
	return srv, err
}

// errBehind means that the slot was not confirmed far enough in time.
var errBehind = errors.New("confirmed only")

// confirmedEvery is how often the slot is read while its confirmed LSN is awaited.
const confirmedEvery = 100 * time.Millisecond

// awaitConfirmed returns when the slot is confirmed up to an LSN. It fails after m.Timeout, or if the slot is missing or unusable. It may write
// one message into the WAL, even in a dry run.
func (m *Maintainer) awaitConfirmed(ctx context.Context, upto decoder.LSN) (*slot.Server, error) {
	for began, asked := time.Now(), false; ; {
		srv, err := m.inspectSlot(ctx)
		switch {
		case err != nil:
			return nil, err
		case srv.Slot.Confirmed >= upto:
			return srv, nil
		case time.Since(began) > m.Timeout:
			hint := "tidegate status shows what delays the bridge; --timeout waits longer"
			if srv.Slot.ActivePID == 0 {
				hint = "start the bridge: tidegate run"
			}
			return nil, &exitcode.Error{
				Code: exitcode.Found, Hint: hint,
				Err: fmt.Errorf("wait for slot %s: %w up to %s after %v, but rows up to %s are to be proven published",
					m.Source.Slot.Slot, errBehind, srv.Slot.Confirmed, m.Timeout, upto),
			}
		}
		if !asked && srv.Slot.ActivePID != 0 { // an idle bridge confirms at once when there is a new transaction
			asked = true
			if _, err := m.read.Exec(ctx, "SELECT pg_logical_emit_message(true, 'tidegate.maintain', '')"); err != nil {
				m.Source.Log.Debug("cannot write a message into the WAL", "error", err)
			}
		}
		m.showProgress("waiting until the bridge has caught up", 0)
		if err := retry.Sleep(ctx, confirmedEvery); err != nil {
			return nil, err
		}
	}
}

// readCheckpoint checks that the slot's confirmed LSN means what it seems to: a new slot is confirmed from the beginning, although the
// rows before it may not be published yet. It also refuses while rows may be needed for a repair or a comparison: after an accepted loss, or with an
// open gap. Every error keeps the rows of all outboxes. Without one, the checkpoint is not nil.
func (m *Maintainer) readCheckpoint(ctx context.Context, conn *publish.Conn, srv *slot.Server, upto decoder.LSN) (*publish.Checkpoint, error) {
	name := m.Source.Config.Source.Name
	cp, err := conn.ReadCheckpoint(ctx, name)
	if err != nil {
		return nil, errorpolicy.FromNATS(err)
	}
	if err := format1.RequireUpgraded(cp); err != nil {
		return nil, err
	}
	if cp == nil || history.IsIntention(cp) {
		return nil, m.unproven("there is none, so nothing shows what was published", "start the bridge: tidegate run")
	}

	switch here := history.Named(srv, m.Source.Slot.Slot); {
	case !history.Relate(cp, here).OfSlot():
		return nil, history.OfAnother(cp, here.Identity)
	case cp.Phase != "":
		return nil, m.unproven("rows older than the slot are still being published", "wait until tidegate run or tidegate replay has published them")
	case m.now.Sub(cp.AcceptedAt) < m.Source.Config.Retention.Keep:
		return nil, m.unproven("a loss was accepted at "+cp.AcceptedAt.UTC().Format(time.RFC3339)+", and the rows may be the only copies",
			"wait: rows are deleted again from "+cp.AcceptedAt.Add(m.Source.Config.Retention.Keep).UTC().Format(time.RFC3339)+" on, when retention.keep has passed")
	case cp.Confirmable < upto:
		return nil, m.unproven(fmt.Sprintf("it ends at %s, but the slot is confirmed up to %s", cp.Confirmable, srv.Slot.Confirmed), incident.SlotAhead.Advice())
	}

	if err := requireNoGap(ctx, records.Of(m.Source, conn)); err != nil {
		return nil, err
	}
	return cp, nil
}

// requireNoGap returns an error while a gap is open.
func requireNoGap(ctx context.Context, store records.Store) error {
	if gap, err := store.ReadGap(ctx); err != nil {
		return err
	} else if gap != nil {
		return &exitcode.Error{Code: exitcode.Found, Err: errors.New("a gap is open: " + gap.String()), Hint: records.GapHint}
	}
	return nil
}

// findObstacles returns, by table, why the rows of an outbox are still needed for a comparison. It fails if the bridge does not publish every outbox:
// it then has another configuration, which may also differ for the others.
func (m *Maintainer) findObstacles(cp *publish.Checkpoint) (map[string]error, error) {
	verified, err := history.CatalogOf(cp) // the tables whose rows the bridge has received
	if err != nil {
		return nil, m.unproven("it names no tables: "+err.Error(), "start the bridge: tidegate run")
	}
	if verified == nil {
		return nil, m.unproven("it names no tables", "start the bridge: tidegate run")
	}
	published := verified.Names()

	obstacles := map[string]error{}
	for _, o := range m.Source.Outboxes {
		if !slices.Contains(published, o.Table.Name) {
			return nil, m.unproven("the bridge does not publish "+o.Table.Name, "start the bridge with this configuration")
		}
		const margin = 24 * time.Hour // as in the configuration, which may name another max_age than an existing stream has
		if age := cp.Fingerprints[o.StreamName].MaxAge; age > 0 && m.Source.Config.Retention.Keep < age+margin {
			obstacles[o.Table.Name] = &exitcode.Error{
				Code: exitcode.Usage, Err: fmt.Errorf("retention.keep is %v, but stream %s keeps messages for %v", m.Source.Config.Retention.Keep, o.StreamName, age),
				Hint: fmt.Sprintf("set retention.keep to at least %v: rows are needed to compare them with the stream", age+margin),
			}
		}
	}
	return obstacles, nil
}

func (m *Maintainer) unproven(why, hint string) error {
	return &exitcode.Error{Code: exitcode.Found, Err: fmt.Errorf("verify checkpoint of source %s: %s", m.Source.Config.Source.Name, why), Hint: hint}
}

// readParked sets p.parked to the ids of unresolved parked rows. These rows stay in their tables. One whose id is too long to be matched is an
// obstacle, so that all rows of its table stay.
func (m *Maintainer) readParked(ctx context.Context, conn *publish.Conn, cp *publish.Checkpoint, p *proof) error {
	rows, err := parkedRows(ctx, conn, m.Source.Config.Source.Name, cp)
	if err != nil {
		return errorpolicy.FromNATS(err)
	}
	parked := map[string][]string{}
	for _, r := range rows {
		switch {
		case !r.State.Unresolved():
		case r.Key == "" && r.ID != "":
			p.obstacles[r.Table] = m.unproven(fmt.Sprintf("the id of parked row %d is too long to be recognized", r.Queue), "retry or discard it: tidegate parked")
		default:
			if id := event.KeyID(r.Key); !stray.In([]byte(id)) { // no retry can publish such a row, and the bucket has all of it
				parked[r.Table] = append(parked[r.Table], id)
			}
		}
	}
	p.parked = parked
	return nil
}

// parkedRows returns the rows in the bucket. It fails if the bucket lacks rows that the checkpoint counts.
func parkedRows(ctx context.Context, conn *publish.Conn, source string, cp *publish.Checkpoint) ([]*parking.Row, error) {
	bucket, err := conn.OpenParkedBucket(ctx, parking.Prefixes(source)...)
	if lost := (*publish.LostError)(nil); errors.As(err, &lost) && cp.Parked.Rows == 0 {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	return parking.ReadRows(ctx, conn, bucket, source, cp)
}
