package remove

import (
	"context"
	"fmt"
	"slices"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/internal/accounting/earlier"
	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/errorpolicy"
	"github.com/tidegate-cdc/tidegate/internal/operate/detect"
	"github.com/tidegate-cdc/tidegate/internal/operate/grants"
	"github.com/tidegate-cdc/tidegate/internal/process/exitcode"
	"github.com/tidegate-cdc/tidegate/internal/source"
)

// resets reports whether the removal also prepares a new start.
func (r *Removal) resets() bool { return r.adminURL != "" }

// tables returns the outboxes and the published tables, as schema.table.
func (r *Removal) tables() []string {
	return slices.Concat(r.source.Slot.Tables, r.source.TableNames())
}

// checkTables refuses a reset that would delete things, and then could not grant access.
func (r *Removal) checkTables(ctx context.Context) error {
	const query = `SELECT count(*) > 0, bool_and(pg_has_role(relowner, 'USAGE')) IS TRUE
		FROM pg_class JOIN pg_namespace n ON n.oid = relnamespace WHERE nspname || '.' || relname = $1`
	for _, table := range r.tables() {
		var exists, owned bool
		err := r.admin.QueryRow(ctx, query, table).Scan(&exists, &owned)
		switch {
		case err != nil:
			return fmt.Errorf("look for table %s: %w", table, err)
		case !exists:
			return refusal("first create the tables, with your ORM or with tidegate migrate up --url", "table %s does not exist", table)
		case !owned:
			return refusal("name a superuser in --admin-url, or the owner of the tables", "the role of --admin-url does not own table %s", table)
		}
	}
	return nil
}

// resetPublication plans to drop a publication, unless it has other tables or another owner. Another source that was just reset has no slot that
// would show its use.
func (r *Removal) resetPublication(ctx context.Context, name string) error {
	const query = `SELECT pg_has_role(pubowner, 'USAGE') AND NOT puballtables
			AND NOT EXISTS (SELECT FROM pg_publication_tables WHERE pubname = $1 AND schemaname || '.' || tablename <> ALL($2))
		FROM pg_publication WHERE pubname = $1`
	tables := r.tables()
	for _, layer := range source.Layers(r.source.Config) {
		tables = append(tables, layer)
	}

	var own bool
	if err := r.admin.QueryRow(ctx, query, name, tables).Scan(&own); err != nil {
		return fmt.Errorf("read publication %s: %w", name, err)
	}
	if own {
		r.dropPublication(r.admin, publication{Name: name, Owned: true})
	} else {
		r.keep("publication %s, which has other tables or another owner", name)
	}
	return nil
}

// resetStream plans to delete a stream and its consumers' inbox rows, or says why both stay. info is nil if the stream does not exist.
// If the NATS user may not delete the stream, that step is ByHand, and the inbox rows stay until the next run.
func (r *Removal) resetStream(ctx context.Context, s config.Stream, info *jetstream.StreamInfo) error {
	why, err := r.whyShared(ctx, s, info)
	if err != nil {
		return errorpolicy.FromNATS(err)
	}

	switch {
	case why != "" && info != nil:
		r.keep("stream %s with its messages (%d), and the inbox rows of its consumers, because %s", s.Name, info.State.Msgs, why)
		r.NextStart = append(r.NextStart, "consumers of stream "+s.Name+" still get events from before the reset, and skip a new event whose message id they know",
			fmt.Sprintf("a row with the message id of an event in stream %s may wait for the duplicate window (%s), or count as its repeat", s.Name, info.Config.Duplicates))
		return r.foreseeKept(ctx, info)
	case why != "":
		r.keep("the inbox rows of the consumers of stream %s, because %s", s.Name, why)
	case info == nil:
		err = r.planInboxes(ctx, s.Name, nil)
	case r.mayDelete(s.Name):
		r.deleteStream(info)
		err = r.planInboxes(ctx, s.Name, info)
	default: // an emptied inbox would apply the old messages again
		r.deleteStream(info)
		r.keep("the inbox rows of the consumers of stream %s, until you have deleted it and repeat this command", s.Name)
	}
	if err != nil {
		return err
	}
	return r.foresee(ctx, s.Name, earlier.Traces{})
}

// whyShared returns the sign that a stream is not only this source's, or "".
// info is nil if the stream does not exist.
func (r *Removal) whyShared(ctx context.Context, s config.Stream, info *jetstream.StreamInfo) (string, error) {
	switch {
	case !s.Create:
		return "it has create: false", nil
	case len(r.source.Subjects(s.Name)) == 0:
		return "this source does not publish to it", nil
	case info == nil:
		return r.recordedWriter(ctx, s.Name)
	}

	writer, err := r.otherWriter(ctx, info)
	if subjects := r.otherSubjects(info); writer == "" && len(subjects) > 0 {
		return "it also takes subject " + subjects[0], err
	}
	return writer, err
}

// planGrants plans the script of tidegate init --sql. The plan does not show it, because it may hold the hash of a password.
func (r *Removal) planGrants(ctx context.Context) error {
	signs, err := detect.ReadSigns(ctx, r.admin)
	if err != nil {
		return fmt.Errorf("detect the provider: %w", err)
	}
	options := grants.SQLOptions{Role: r.role}
	if _, slots := grants.Title(signs.Provider()); slots || r.source.Polls() {
		options.Provider = signs.Provider()
	}
	if r.script, err = grants.SQL(r.source.Config, options); err != nil {
		return err
	}

	r.SetUp = &SetUp{Role: r.role, Database: r.here.Database, Address: r.here.Address}
	r.keep("your tables with their rows, and inboxes in other databases")
	return nil
}

// applyGrants runs the script, and checks that the bridge can log in.
func (r *Removal) applyGrants(ctx context.Context) error {
	if err := execute(ctx, r.admin, r.script); err != nil {
		return &exitcode.Error{
			Code: exitcode.Postgres, Err: fmt.Errorf("run the SQL of tidegate init --sql: %w", err),
			Hint: "check that the tables fit the configuration, and run this command again, with a superuser in --admin-url",
		}
	}

	sql, err := r.source.ConnectSQL(ctx, "remove")
	if err != nil {
		return &exitcode.Error{
			Code: exitcode.Postgres, Err: fmt.Errorf("log in as the bridge after the reset: %w", err),
			Hint: "if the role is new, set its password in psql with " + grants.SetPassword(r.role) + ", and then start the bridge",
		}
	}
	source.CloseSQL(ctx, sql)
	r.SetUp.Done = true
	return nil
}
