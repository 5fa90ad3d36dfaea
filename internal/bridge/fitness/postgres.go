package fitness

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/internal/compare/history"
	"github.com/tidegate-cdc/tidegate/internal/errorpolicy"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgsession"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/internal/state/owner"
	"github.com/tidegate-cdc/tidegate/internal/state/parking"
	"github.com/tidegate-cdc/tidegate/internal/tables/catalog"
	"github.com/tidegate-cdc/tidegate/internal/tables/changes"
	"github.com/tidegate-cdc/tidegate/publish"
	"github.com/tidegate-cdc/tidegate/slot"
)

// checkSamePublication refuses another publication than the checkpoint's, because a takeover would end with drift.
func checkSamePublication(src *source.Source, cp *publish.Checkpoint) error {
	saved, err := history.CatalogOf(cp)
	if saved == nil {
		return errorpolicy.FromNATS(err)
	}
	baseline := saved.Only(src.Slot.Tables)
	if baseline == nil || baseline.Publication() == src.Slot.Publication {
		return nil
	}
	return &slot.RefusedError{
		Check: "publication " + src.Slot.Publication,
		Seen:  "the active bridge reads publication " + baseline.Publication() + ", and a takeover cannot change that",
		Fix:   "set slot.publication: " + baseline.Publication() + "; or stop all bridges, and run tidegate recover with the new configuration",
	}
}

// checkOutboxes judges the faults of the outboxes' columns. One that only this instance has is the error. shared is as for Checker.Standby.
func checkOutboxes(ctx context.Context, src *source.Source, faults map[*source.Outbox]error, conn *publish.Conn, cp *publish.Checkpoint) (shared []string, err error) {
	unfitForActive := sync.OnceValue(func() map[*source.Outbox]bool { return readUnfitForActive(ctx, src, conn, cp) })
	for _, o := range src.Outboxes {
		switch err := faults[o]; {
		case err == nil:
		case errorpolicy.IsUnfitKey(err) && unfitForActive()[o]:
			// Both can publish new rows, and the active bridge reports the key.
		case errorpolicy.IsSchema(err) && unfitForActive()[o]:
			shared = append(shared, err.Error())
		default:
			return nil, err
		}
	}
	return shared, nil
}

// readUnfitForActive returns the outboxes whose fault, if they have one, the active bridge has too: it has the same mapping, or it parks the rows.
func readUnfitForActive(ctx context.Context, src *source.Source, conn *publish.Conn, cp *publish.Checkpoint) map[*source.Outbox]bool {
	mappings := map[string]bool{}
	active, _ := owner.ServerOf(cp)
	for mapping := range strings.FieldsSeq(active.Mappings) {
		mappings[mapping] = true
	}

	waiting := sync.OnceValue(func() map[string]bool {
		aggregates := map[string]bool{}
		parked, _ := parking.List(ctx, conn, cp.Source) // without an answer, nothing shows it
		for _, r := range parked {
			if r.State.Unresolved() {
				aggregates[r.Aggregate] = true
			}
		}
		return aggregates
	})

	unfit := map[*source.Outbox]bool{}
	for _, o := range src.Outboxes {
		unfit[o] = mappings[o.Mapping] || waiting()[o.TableQueueKey]
	}
	return unfit
}

// checkTables describes the published tables, and checks that each is in the publication, or may be added to it. shared lists the refusals of
// tables for which the active bridge has recorded a problem too. Any other fault is the error.
func checkTables(ctx context.Context, src *source.Source, sql *pgx.Conn, cp *publish.Checkpoint) (shared []string, err error) {
	if err := src.DescribeTablesOf(ctx, sql, cp); err != nil {
		return nil, err
	}
	ledger, err := history.LedgerOf(cp)
	if err != nil {
		return nil, err
	}
	for _, o := range src.Tables {
		err := o.Refused
		if err == nil {
			err = checkMembership(ctx, src, sql, o.Shape)
		}
		switch {
		case err == nil:
		case errors.As(err, new(*slot.RefusedError)) && ledger.Tables[o.Changes.Table].Problem != "":
			shared = append(shared, err.Error())
		default:
			return nil, err
		}
	}
	return shared, nil
}

// checkMembership returns a *slot.RefusedError if the publications do not suit a table, unless it is only absent, and slot.create and the role's
// privileges let a start add it.
func checkMembership(ctx context.Context, src *source.Source, sql *pgx.Conn, shape *changes.Shape) error {
	c := src.Config.Slot
	in, err := catalog.ReadMembership(ctx, sql, shape, c.TablesPublication, c.Publication, src.Slot.Features)
	if err != nil || in.Seen == "" {
		return err
	}
	if in.Absent && c.Create {
		const query = `SELECT pg_has_role(relowner, 'USAGE') AND coalesce((SELECT pg_has_role(pubowner, 'USAGE') FROM pg_publication WHERE pubname = $2),
			has_database_privilege(current_database(), 'CREATE')) FROM pg_class WHERE oid = $1`
		var mayAdd bool
		if err := sql.QueryRow(ctx, query, shape.OID, c.TablesPublication).Scan(&mayAdd); err != nil || mayAdd {
			return err
		}
	}
	return &slot.RefusedError{Check: "table " + shape.Name, Seen: in.Seen, Fix: in.Fix}
}

// checkReplication opens a replication connection, until that has worked once. A server without a free connection counts as having worked,
// because the active bridge frees its connections before a takeover.
func (c *Checker) checkReplication(ctx context.Context, src *source.Source) error {
	if c.replicates {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, source.AnswerTimeout)
	defer cancel()
	stream, err := slot.Connect(ctx, src.Slot)
	if err == nil {
		_ = stream.Close() // nothing was sent on it
	} else if !pgsession.IsFull(err) {
		return err
	}
	c.replicates = true
	return nil
}

// lookupTimeout bounds the trial of a look-up, which waits while its table is locked.
const lookupTimeout = 2 * time.Second

// checkPresentLookups is checkLookups without the tables of features that the active bridge, whose catalog is known, lacks too.
func checkPresentLookups(ctx context.Context, src *source.Source, sql *pgx.Conn, known *slot.Catalog) error {
	refusal := checkLookups(ctx, src, src.Outboxes)
	if refusal == nil {
		return nil
	}
	now, err := src.ReadCatalog(ctx, sql, known)
	if err != nil {
		return err
	}
	isAbsent := func(o *source.Outbox) bool { return o.Features != nil && now.Features[o.Features.Table].Absent }
	if !slices.ContainsFunc(src.Outboxes, isAbsent) {
		return refusal
	}
	return checkLookups(ctx, src, slices.DeleteFunc(slices.Clone(src.Outboxes), isAbsent))
}

// checkLookups returns an error if PostgreSQL refuses the look-up of an outbox's geometries. An error without an exit code passes the check.
func checkLookups(ctx context.Context, src *source.Source, outboxes []*source.Outbox) error {
	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()
	for _, o := range outboxes {
		if o.Features == nil {
			continue
		}
		if _, err := source.TryLookup(ctx, src.Config, o.Features); errorpolicy.IsCoded(err) {
			return err
		}
	}
	return nil
}
