package setup

import (
	"context"
	"log/slog"
	"maps"
	"os"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/operate/capability"
	"github.com/tidegate-cdc/tidegate/internal/operate/explain"
	"github.com/tidegate-cdc/tidegate/internal/operate/firststart"
	"github.com/tidegate-cdc/tidegate/internal/operate/render"
	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgerr"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgsession"
	"github.com/tidegate-cdc/tidegate/internal/source"
)

// undecided takes the place of a plan.
const undecided = "depends on your answer; tidegate doctor then shows the plan"

// Preview adds to the report a message of each table, and the plan of each outbox. What cannot be read becomes a problem or a note there.
// A table that a pattern has chosen gets no message. One that isUndecided gets neither.
// No outbox gets a plan while the answers to a question about the whole source differ.
func (r *Result) Preview(ctx context.Context, waits pgsession.Waits) {
	waits = waits.Listening()
	ctx, cancel := waits.WhileAnswered(ctx, readSilence)
	defer cancel()

	src, invalid := r.load(waits)
	previews := previewer{src: src}
	for _, list := range [][]Found{r.Report.Outboxes, r.Report.Tables} {
		for i := range list {
			found := &list[i]
			switch {
			case isUndecided(found.Questions, found.Awaits):
				found.Existing = undecided
			case invalid != nil:
				found.Problem = "the file is not valid yet: " + pgsession.OneLine(invalid).Error()
			case found.Summary == nil:
				found.readNewest(ctx, &previews)
			}
			if found.Denied {
				r.Report.Next = r.nextIfDenied
			}
		}
	}

	previews.close(ctx)

	if slices.ContainsFunc(r.Report.Questions, func(q config.Question) bool { return len(q.Answers) > 1 }) {
		for i := range r.Report.Outboxes {
			r.Report.Outboxes[i].Existing = undecided
		}
	} else if invalid == nil && len(r.Report.Outboxes) > 0 {
		r.readPlans(ctx, src)
	}
}

// isUndecided reports whether a table cannot be shown as it is now. A question whether to add a column does not prevent that.
func isUndecided(open []config.Question, awaits []string) bool {
	return len(awaits) > 0 || slices.ContainsFunc(open, func(q config.Question) bool {
		_, offersSQL := q.WithoutSQL()
		return !offersSQL
	})
}

// decided returns the items that are not undecided, each with the answers that leave its table as it is.
func decided(all []config.DraftItem) (items []config.DraftItem) {
	for _, item := range all {
		if isUndecided(item.Questions, item.Awaits) {
			continue
		}
		item.Nested = maps.Clone(item.Nested)
		for _, q := range item.Questions {
			answer, _ := q.WithoutSQL()
			item.Nested[q.Key] = answer.Value
		}
		item.Questions = nil
		items = append(items, item)
	}
	return items
}

// load loads the draft as run will, but only with the outboxes and tables that are decided, and with the first answer to the source's questions.
// It logs in as the search has, because the role of the draft may not exist yet.
func (r *Result) load(waits pgsession.Waits) (*source.Source, error) {
	draft := r.Draft
	draft.Values = maps.Clone(draft.Values)
	delete(draft.Values, "postgres.password_file")
	draft.Streams = nil // a preview needs none of its settings, and it may have a question
	draft.Outboxes, draft.Tables = decided(draft.Outboxes), decided(draft.Tables)
	for _, q := range draft.Questions {
		draft.Answer(q.Answers[0])
	}

	var text strings.Builder
	if err := draft.Write(&text); err != nil {
		return nil, err
	}

	environ := slices.DeleteFunc(os.Environ(), func(v string) bool { return !strings.HasPrefix(v, "PG") })
	environ = append(environ, "TIDEGATE_POSTGRES_URL="+r.url)
	cfg, _, err := config.Load(config.Options{Text: text.String(), Environ: environ})
	if err != nil {
		return nil, err
	}

	src, err := source.New(cfg.With(waits), slog.New(slog.DiscardHandler))
	if err != nil {
		return nil, err
	}
	src.OnlyReads = true
	return src, nil
}

// previewer reads the newest rows of all tables on one connection, which it opens when it is needed.
type previewer struct {
	src *source.Source
	sql *pgx.Conn
}

func (p *previewer) newest(ctx context.Context, table string) (_ *explain.Explanation, err error) {
	if p.sql == nil || p.sql.IsClosed() {
		if p.sql, err = explain.Connect(ctx, p.src); err != nil {
			return nil, err
		}
	}
	return explain.Newest(ctx, p.src, p.sql, table)
}

func (p *previewer) close(ctx context.Context) {
	if p.sql != nil {
		source.CloseSQL(ctx, p.sql)
	}
}

// readNewest sets Message, Problem and Empty from the table's newest row. A row that would be parked can have both a Message and a Problem.
func (f *Found) readNewest(ctx context.Context, previews *previewer) {
	newest, err := previews.newest(ctx, f.Table)
	if err != nil {
		f.Problem = "cannot be shown: " + pgsession.OneLine(err).Error()
		f.Denied = pgerr.Is(err, pgerr.InsufficientPrivilege)
		return
	}
	if newest == nil {
		f.Problem = "none yet"
		f.Empty = true
		return
	}

	if newest.Refused != "" {
		f.Problem = "would be parked: " + newest.Refused
	}
	f.Message = render.Explained(newest).Message
}

// readPlans reads the plans of the outboxes that are decided. One that cannot be counted gets a note.
func (r *Result) readPlans(ctx context.Context, src *source.Source) {
	conn, connectErr := connect(ctx, r.url, src.Config.Waits)
	if connectErr == nil {
		defer conn.Close(context.WithoutCancel(ctx))
	}

	for i := range r.Report.Outboxes {
		outbox := &r.Report.Outboxes[i]
		if isUndecided(outbox.Questions, outbox.Awaits) {
			continue
		}

		err := connectErr
		if err == nil {
			err = outbox.readPlan(ctx, conn, src)
		}
		if err != nil && !outbox.Denied {
			outbox.Notes = append(outbox.Notes, "Its rows were not counted: "+pgsession.OneLine(err).Error())
		}
	}
}

// readPlan sets Allows and Plan.
func (f *Found) readPlan(ctx context.Context, conn *pgx.Conn, src *source.Source) error {
	outbox := src.Outbox(f.Table)
	table, err := outboxsql.Open(ctx, conn, outbox.Spec())
	if err != nil {
		return err
	}

	if f.Allows, err = capability.Read(ctx, conn, outbox, table); err != nil {
		return err
	}

	skipsOldRows := !src.Config.Polls() && src.Config.Slot.Snapshot == "skip"
	f.Plan, err = firststart.Read(ctx, conn, table, skipsOldRows)
	return err
}
