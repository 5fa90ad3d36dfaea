package remove

import (
	"context"
	"fmt"
	"slices"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/internal/accounting/earlier"
	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/errorpolicy"
	"github.com/tidegate-cdc/tidegate/internal/source"
)

// resets reports whether the removal also prepares a new start.
func (r *Removal) resets() bool { return r.adminURL != "" }

// tables returns the outboxes and the published tables, as schema.table.
func (r *Removal) tables() []string {
	return slices.Concat(r.source.Slot.Tables, r.source.TableNames())
}

// readTables returns tables, and the tables of features from which the bridge reads geometry.
func (r *Removal) readTables() []string {
	tables := r.tables()
	for _, o := range r.source.Config.Outboxes {
		if o.Kind == "feature" && o.Geometry != config.NoGeometry {
			tables = append(tables, o.Feature.Table)
		}
	}
	return tables
}

// publishedTables returns the tables that belong in a publication, each at the index of that publication.
func (r *Removal) publishedTables() (publications, tables []string) {
	if r.source.Polls() {
		return nil, nil
	}
	add := func(publication, table string) {
		publications = append(publications, publication)
		tables = append(tables, table)
	}
	c := r.source.Config
	for _, o := range c.Outboxes {
		add(c.Slot.Publication, o.Table)
		if o.Geometry == "wal" {
			add(c.Slot.FeaturesPublication, o.Feature.Table)
		}
	}
	for _, t := range c.Tables {
		add(c.Slot.TablesPublication, t.Table)
	}
	return publications, tables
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
