package main

import (
	"context"
	"log/slog"
	"maps"
	"os"
	"slices"
	"strings"

	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/operate/capability"
	"github.com/tidegate-cdc/tidegate/internal/operate/explain"
	"github.com/tidegate-cdc/tidegate/internal/operate/firststart"
	"github.com/tidegate-cdc/tidegate/internal/operate/grants"
	"github.com/tidegate-cdc/tidegate/internal/operate/render"
	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/internal/text/screen"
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
	Table     string             `json:"table"`
	Kind      string             `json:"kind"`
	Framework string             `json:"framework,omitempty"`
	Guessed   map[string]any     `json:"guessed"`
	Existing  string             `json:"existing_rows"`
	Notes     []string           `json:"notes"`
	Plan      *firststart.Plan   `json:"plan,omitempty"`
	Allows    *capability.Report `json:"allows,omitempty"`
	Questions []config.Question  `json:"questions,omitempty"` // those that are open
	Message   *render.Message    `json:"message"`             // of the newest row that would be published, or else of the newest row
	Problem   string             `json:"problem,omitempty"`   // why it has none

	empty   bool     // it has no row, which is its only Problem
	own     bool     // tidegate migrate has created it, so nothing was guessed
	summary []string // of a table that a pattern has chosen, which gets this line and no message
}

type skippedTable struct {
	Table  string `json:"table"`
	Reason string `json:"reason"`
	Fix    string `json:"fix,omitempty"`

	matched bool // by a pattern of --table
}

// add reports the tables that were seen.
func (r *initReport) add(s seen) {
	for _, f := range s.finds {
		r.Outboxes = append(r.Outboxes, foundOutbox{
			Table: f.Table, Kind: f.Kind, Framework: f.Framework, Guessed: f.Keys, Existing: f.Existing(), Notes: append([]string{}, f.Notes...),
			Questions: f.Questions, own: f.Own,
		})
	}
	for _, t := range s.Tables {
		r.Tables = append(r.Tables, foundOutbox{
			Table: t.Name, Kind: "table", Guessed: t.Keys, Notes: append([]string{}, t.Notes...),
			Existing: "the first start publishes all (slot.snapshot: skip publishes none)", summary: summaryOf(t),
		})
	}
	for _, t := range s.skipped {
		r.Skipped = append(r.Skipped, skippedTable{Table: t.Table, Reason: t.Reason})
	}
	for _, t := range s.Omitted {
		r.Skipped = append(r.Skipped, omitted(t))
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
	if err == nil {
		src.OnlyReads = true
	}
	for _, found := range [][]foundOutbox{r.Outboxes, r.Tables} {
		for i := range found {
			switch o := &found[i]; {
			case len(o.Questions) > 0:
				o.Existing = "depends on your answer; tidegate doctor then shows the plan"
			case err != nil:
				o.Problem = "the file is not valid yet: " + oneLine(err).Error()
			case o.summary == nil:
				o.readNewest(ctx, src)
			}
		}
	}
	if err == nil && len(r.Outboxes) > 0 {
		r.plan(ctx, src, url)
	}
}

// plan reads what the outboxes allow, and counts their rows. One that cannot be counted gets a note.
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
			o.Allows, err = capability.Read(ctx, conn, src.Outbox(o.Table), t)
		}
		if err == nil {
			o.Plan, err = firststart.Read(ctx, conn, t, !src.Config.Polls() && src.Config.Slot.Snapshot == "skip")
		}
		if err != nil {
			o.Notes = append(o.Notes, "Its rows were not counted: "+oneLine(err).Error())
		}
	}
}

// readNewest sets Message and Problem.
func (o *foundOutbox) readNewest(ctx context.Context, src *source.Source) {
	x, err := explain.Newest(ctx, src, o.Table)
	switch {
	case err != nil:
		o.Problem = "cannot be shown: " + oneLine(err).Error()
		return
	case x == nil:
		o.Problem, o.empty = "none yet", true
		return
	case x.Refused != "":
		o.Problem = "would be parked: " + x.Refused
	}
	o.Message = render.Explained(x).Message
}

// print prints what was written, what each table will send, and what to do next.
func (r *initReport) print(out *screen.Screen) {
	all := slices.Concat(r.Outboxes, r.Tables)
	switch {
	case r.File == "-":
	case slices.ContainsFunc(all, func(o foundOutbox) bool { return len(o.Questions) > 0 }):
		out.Verdict(screen.Doubtful, "", "Wrote "+r.File+", with questions for you. The database was not changed.")
	case len(all) == 0:
		out.Verdict(screen.Doubtful, "", "Wrote "+r.File+", with the default outbox public.outbox.")
	default:
		out.Verdict(screen.Good, "", "Wrote "+r.File+". The database was not changed.")
	}
	for i := range all {
		if all[i].summary == nil {
			all[i].print(out)
		}
	}
	printMatched(out, r.Tables)
	for _, s := range r.Skipped {
		if !s.matched {
			out.Say("skipped %s: %s; the configuration has it as a comment", s.Table, s.Reason)
		}
	}
	printOmitted(out, r.Skipped)
	for _, note := range r.Notes {
		out.Say("%s", note)
	}
	out.Next(r.Next)
}

func (o *foundOutbox) print(out *screen.Screen) {
	what := map[string]string{"event": "an outbox of events", "feature": "an outbox of map features", "table": "a table whose changes are published"}[o.Kind]
	var facts screen.Facts
	facts.AddAll("framework", o.Framework)
	label := "guessed"
	if o.Kind == "table" {
		label = "publishes"
	}
	for _, key := range slices.Sorted(maps.Keys(o.Guessed)) {
		if !o.own {
			facts.AddValue(label, key+": "+config.InlineYAML(o.Guessed[key])+remarkOn(key, o.Guessed[key]))
			label = ""
		}
	}
	o.addMessage(&facts)
	if p := o.Plan; p == nil {
		facts.AddAll("existing rows", o.Existing)
	} else {
		facts.AddAll("first start", p.Rows()...)
		facts.AddAll("check", p.Doubts()...)
		facts.AddAll("polling then", p.Writes)
		facts.AddAll("not published", columnsText(p.Unused))
	}
	addAllowed(&facts, o.Allows)
	for _, note := range o.Notes {
		facts.AddAll("note", note)
	}
	for _, q := range o.Questions {
		facts.AddAll("question", q.Text)
	}
	out.Facts("found "+o.Table+", "+what, facts)
}

// remarkOn explains a guess that does not speak for itself.
func remarkOn(key string, value any) string {
	switch {
	case strings.HasPrefix(key, "columns.") && value == "":
		return "  # the table has no such column"
	case key == "published.pending":
		return "  # rows with one of these values will be published"
	}
	return ""
}

func columnsText(names []string) string {
	switch len(names) {
	case 0:
		return ""
	case 1:
		return "the column " + names[0]
	}
	return "the columns " + strings.Join(names, ", ")
}

// addMessage adds the message of one row, or why there is none. An empty table needs no word.
func (o *foundOutbox) addMessage(facts *screen.Facts) {
	label := "newest row"
	if o.Kind == "table" {
		label = "a row"
	} else if o.Plan != nil && o.Plan.Publish > 0 {
		label = "a row to publish"
	}
	if o.Problem != "" && !o.empty {
		facts.AddAll(label, o.Problem)
		label = ""
	}
	m := o.Message
	if m == nil {
		return
	}
	facts.AddValue(label, "subject "+m.Subject)
	for _, h := range m.Headers {
		facts.AddValue("", "header  "+cut(h.Name+": "+h.Value, shownBody))
	}
	body := "in base64: " + m.Base64
	if m.Body != nil {
		body = *m.Body
	}
	facts.AddValue("", "body    "+cut(body, shownBody))
}

// next returns what to do after the file is written.
func (f *initFlags) next(r *initReport) string {
	file := configFlag(r.File)
	first := ""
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
		return "create an outbox with tidegate migrate up --url " + shquote.Quoted(url) + ", and repeat this command with --force; or add --outbox NAME or --table NAME to it"
	case !r.needsGrants:
		return first + doctor
	case f.provider != "self":
		file += " --provider " + f.provider
	}
	if f.role == "" && r.SourceKind == "poll" {
		file += grants.RoleFlag(url)
	}
	return first + "tidegate init --sql" + file + " | psql -q -v ON_ERROR_STOP=1 " + shquote.Quoted(url) + " # if it needs another role, it says which"
}

// configFlag returns the flag that makes another command read a file, or "" if it needs none.
func configFlag(file string) string {
	if file == "" || file == config.DefaultFile {
		return ""
	}
	return " --config " + shquote.Quoted(file)
}
