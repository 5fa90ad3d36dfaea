package main

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"os"
	"slices"
	"strings"
	"text/tabwriter"

	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/operate/explain"
	"github.com/tidegate-cdc/tidegate/internal/operate/firststart"
	"github.com/tidegate-cdc/tidegate/internal/operate/render"
	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/internal/text/shquote"
)

// initReport is what init has found and written.
type initReport struct {
	File       string         `json:"file"`
	Config     string         `json:"config,omitempty"` // with -o -
	SourceKind string         `json:"source_kind"`
	Outboxes   []foundOutbox  `json:"outboxes"`
	Tables     []foundOutbox  `json:"tables,omitempty"` // of kind table
	Skipped    []skippedTable `json:"skipped"`
	Notes      []string       `json:"notes"`
	Next       string         `json:"next,omitempty"`

	roleExists  bool // that of --role
	undecided   bool // the user has to set slot.snapshot
	needsGrants bool // doctor would fail without the SQL of --sql
}

type foundOutbox struct {
	Table     string            `json:"table"`
	Kind      string            `json:"kind"`
	Framework string            `json:"framework,omitempty"`
	Guessed   map[string]any    `json:"guessed"`
	Existing  string            `json:"existing_rows"`
	Notes     []string          `json:"notes"`
	Plan      *firststart.Plan  `json:"plan,omitempty"`
	Questions []config.Question `json:"questions,omitempty"` // those that are open
	Message   *render.Message   `json:"message"`             // of the newest row that would be published, or else of the newest row
	Problem   string            `json:"problem,omitempty"`   // why it has none
}

type skippedTable struct {
	Table  string `json:"table"`
	Reason string `json:"reason"`
}

// add reports the tables that were seen.
func (r *initReport) add(s seen) {
	for _, f := range s.finds {
		r.Outboxes = append(r.Outboxes, foundOutbox{
			Table: f.Table, Kind: f.Kind, Framework: f.Framework, Guessed: f.Keys, Existing: f.Existing(), Notes: append([]string{}, f.Notes...),
			Questions: f.Questions,
		})
	}
	for _, t := range s.tables {
		r.Tables = append(r.Tables, foundOutbox{
			Table: t.Name, Kind: "table", Guessed: t.Keys, Notes: append([]string{}, t.Notes...),
			Existing: "the first start publishes all (slot.snapshot: skip publishes none)",
		})
	}
	for _, t := range s.skipped {
		r.Skipped = append(r.Skipped, skippedTable{t.Table, t.Reason})
	}
}

// preview adds each outbox's plan, and a message. It loads the new file as run will, but logs in with url.
func (r *initReport) preview(ctx context.Context, text, url string) {
	ctx, cancel := context.WithTimeout(ctx, readTimeout)
	defer cancel()
	environ := slices.DeleteFunc(os.Environ(), func(v string) bool { return !strings.HasPrefix(v, "PG") })
	var src *source.Source
	cfg, _, err := config.Load(config.Options{Text: text, Environ: append(environ, "TIDEGATE_POSTGRES_URL="+url)})
	if err == nil {
		src, err = source.New(cfg, slog.New(slog.DiscardHandler))
	}
	for _, found := range [][]foundOutbox{r.Outboxes, r.Tables} {
		for i := range found {
			switch o := &found[i]; {
			case len(o.Questions) > 0:
				o.Existing = "depends on your answer; tidegate doctor then shows the plan"
			case err != nil:
				o.Problem = "the file is not valid yet: " + oneLine(err).Error()
			default:
				o.Message, o.Problem = newestMessage(ctx, src, o.Table)
			}
		}
	}
	if err == nil && len(r.Outboxes) > 0 {
		r.plan(ctx, src, url)
	}
}

// plan counts the rows of the outboxes. One that cannot be counted gets a note.
func (r *initReport) plan(ctx context.Context, src *source.Source, url string) {
	conn, failed := connectToRead(ctx, url)
	if failed == nil {
		defer conn.Close(context.WithoutCancel(ctx))
	}
	for i := range r.Outboxes {
		o, err := &r.Outboxes[i], failed
		if len(o.Questions) > 0 {
			continue
		}
		var t *outboxsql.Table
		if err == nil {
			t, err = outboxsql.Open(ctx, conn, src.Outbox(o.Table).Spec())
		}
		if err == nil {
			o.Plan, err = firststart.Read(ctx, conn, t, !src.Config.Polls() && src.Config.Slot.Snapshot == "skip")
		}
		if err != nil {
			o.Notes = append(o.Notes, "Its rows were not counted: "+oneLine(err).Error())
		}
	}
}

func newestMessage(ctx context.Context, src *source.Source, table string) (m *render.Message, problem string) {
	x, err := explain.Newest(ctx, src, table)
	switch {
	case err != nil:
		return nil, "cannot be shown: " + oneLine(err).Error()
	case x == nil:
		return nil, "none yet"
	case x.Refused != "":
		problem = "would be parked: " + x.Refused
	}
	return render.Explained(x).Message, problem
}

// print writes the report for a terminal. Names and values come from the database, so all are made printable.
func (r *initReport) print(w io.Writer) error {
	t := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	for _, o := range slices.Concat(r.Outboxes, r.Tables) {
		o.print(t)
	}
	for _, s := range r.Skipped {
		fmt.Fprintf(t, "skipped %s: %s; the configuration has it as a comment\n", printable([]byte(s.Table)), printable([]byte(s.Reason)))
	}
	for _, note := range r.Notes {
		fmt.Fprintln(t, printable([]byte(note)))
	}
	if r.File != "-" {
		fmt.Fprintf(t, "wrote %s\nnext: %s\n", r.File, r.Next)
	}
	return t.Flush()
}

func (o *foundOutbox) print(w io.Writer) {
	lines := func(label string, texts ...string) {
		for _, text := range texts {
			if text != "" {
				fmt.Fprintf(w, "  %s\t%s\n", label, printable([]byte(text)))
				label = ""
			}
		}
	}
	what, row := "an outbox of kind "+o.Kind, "newest row"
	if o.Kind == "table" {
		what, row = "a table whose changes are published", "a row"
	}
	if o.Plan != nil && o.Plan.Publish > 0 {
		row = "a row to publish"
	}
	fmt.Fprintf(w, "found %s, %s\n", printable([]byte(o.Table)), what)
	lines("framework", o.Framework)
	var guessed []string
	for _, key := range slices.Sorted(maps.Keys(o.Guessed)) {
		guessed = append(guessed, key+": "+config.InlineYAML(o.Guessed[key]))
	}
	lines("guessed", guessed...)
	message := []string{o.Problem}
	if m := o.Message; m != nil {
		message = append(message, "subject "+m.Subject)
		for _, h := range m.Headers {
			message = append(message, "header  "+cut(h.Name+": "+h.Value, shownBody))
		}
		body := "in base64: " + m.Base64
		if m.Body != nil {
			body = *m.Body
		}
		message = append(message, "body    "+cut(body, shownBody))
	}
	lines(row, message...)
	if p := o.Plan; p == nil {
		lines("existing rows", o.Existing)
	} else {
		lines("first start", p.Rows()...)
		lines("check", p.Doubts()...)
		lines("polling then", p.Writes)
		lines("goes nowhere", strings.Join(p.Unused, ", "))
	}
	for _, note := range o.Notes {
		lines("note", note)
	}
	for _, q := range o.Questions {
		lines("question", q.Text)
	}
	fmt.Fprintln(w)
}

// next returns what to do after the file is written.
func (f *initFlags) next(r *initReport) string {
	file, first, who := configFlag(r.File), "", "a superuser"
	url, _ := config.WithoutPasswords(f.url)
	doctor := "tidegate doctor" + file
	if r.undecided {
		first = "set slot.snapshot in the file, then "
	}
	if slices.ContainsFunc(r.Outboxes, func(o foundOutbox) bool { return len(o.Questions) > 0 }) {
		first = "choose an answer for each !choose in the file, then " + first
	}
	switch {
	case f.url == "":
		return "set postgres.url and nats.url in the file, then " + doctor
	case len(r.Outboxes)+len(r.Tables) == 0:
		return "this command again with --force, and --outbox NAME or --table NAME; or first create an outbox: tidegate migrate up --url " + shquote.Quoted(url)
	case !r.needsGrants:
		return first + doctor
	case f.provider != "self":
		file += " --provider " + f.provider
		who = "the administrator"
	}
	return first + "tidegate init --sql" + file + " | psql -q -v ON_ERROR_STOP=1 " + shquote.Quoted(url) + " # the role in the URL must be " + who
}

// configFlag returns the flag that makes another command read a file, or "" if it needs none.
func configFlag(file string) string {
	if file == "" || file == config.DefaultFile {
		return ""
	}
	return " --config " + shquote.Quoted(file)
}
