package remove

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/internal/consumers"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgquote"
	"github.com/tidegate-cdc/tidegate/internal/process/receiver"
)

// inboxTables lists the tables of package inbox that exist, as schema.table. Earlier releases have fewer.
const inboxTables = `SELECT array_agg('tidegate_inbox.' || relname ORDER BY relname)
	FROM pg_class WHERE relnamespace = to_regnamespace('tidegate_inbox') AND relname IN ('reader', 'active', 'sharing', 'processed', 'parked', 'version')`

// inboxReaders returns an inboxReader for each consumer of stream $1. $2 is the source.
const inboxReaders = `SELECT consumer, substring(stream FROM '[^@]*$'), ` + receiver.RunningSQL + ` IS TRUE,
		EXISTS (SELECT FROM tidegate_inbox.processed p
			WHERE p.consumer = reader.consumer AND NOT starts_with(msg_id, $2 || '/') AND NOT starts_with(msg_id, 'sha256:'))
	FROM tidegate_inbox.reader WHERE substring(stream FROM '^(.*)@') = $1 ORDER BY consumer`

type inboxReader struct {
	Name          string
	StreamCreated string
	Running       bool
	// HasForeignEvents is set if it has applied or parked an event of another publisher.
	HasForeignEvents bool
}

// planInboxes plans to delete the inbox rows of a stream's consumers. info is nil if the stream is gone already. Each deletion is a risk. A
// consumer of an earlier or another stream of that name keeps its rows if it has another publisher's events, and may then be running. Any other
// running consumer is an error.
func (r *Removal) planInboxes(ctx context.Context, stream string, info *jetstream.StreamInfo) error {
	var tables []string
	if err := r.admin.QueryRow(ctx, inboxTables).Scan(&tables); err != nil {
		return fmt.Errorf("look for inboxes: %w", err)
	}
	if len(tables) == 0 {
		return nil
	}
	if err := r.checkMayEmpty(ctx, tables); err != nil {
		return err
	}

	rows, _ := r.admin.Query(ctx, inboxReaders, stream, r.Source) // CollectRows returns the error
	readers, err := pgx.CollectRows(rows, pgx.RowToStructByPos[inboxReader])
	if err != nil {
		return fmt.Errorf("read the inboxes: %w", err)
	}
	for _, c := range readers {
		readsThisStream := info != nil && c.StreamCreated == info.Created.UTC().Format(time.RFC3339Nano)
		switch {
		case c.HasForeignEvents && !readsThisStream:
			r.keep("the inbox rows of consumer %s, because it has events of another publisher", c.Name)
			continue
		case c.Running:
			return refusal("stop all its instances first. One that was killed counts as running for 5 seconds", "consumer %q of stream %s is running", c.Name, stream)
		case readsThisStream:
			r.risk("consumer %s loses its parked events, and forgets which events it has applied", c.Name)
		default:
			r.risk("consumer %s has read a stream %s that this NATS does not have. Unless that was deleted, its inbox rows are still needed", c.Name, stream)
		}
		r.addSQL(r.admin, "the inbox rows of consumer "+c.Name, deleteInbox(tables, c.Name), true)
	}
	return nil
}

// foreseeInboxGrants names the grants that a reset cannot make, because only a consumer creates the tables of its inbox.
func (r *Removal) foreseeInboxGrants(ctx context.Context) error {
	const query = "SELECT EXISTS (SELECT FROM pg_roles WHERE rolname = $1 AND has_schema_privilege(oid, to_regnamespace('tidegate_inbox'), 'USAGE'))"
	var granted bool
	if err := r.admin.QueryRow(ctx, query, r.role).Scan(&granted); err != nil {
		return fmt.Errorf("look for inboxes: %w", err)
	}
	if !granted {
		r.NextStart = append(r.NextStart, "if tidegate deliver or an inbox uses this database, let it create its tables. "+
			"So that tidegate consumers and the alerts see it, then run as their owner: "+strings.Join(consumers.ReadGrants(r.role), "; ")+";")
	}
	return nil
}

func deleteInbox(tables []string, consumer string) string {
	var statements []string
	for _, table := range tables {
		statements = append(statements, "DELETE FROM "+pgquote.Table(table)+" WHERE consumer = "+pgquote.Literal(consumer))
	}
	return strings.Join(statements, "; ")
}
