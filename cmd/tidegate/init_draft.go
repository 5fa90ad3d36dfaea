package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/operate/detect"
	"github.com/tidegate-cdc/tidegate/internal/operate/grants"
	"github.com/tidegate-cdc/tidegate/internal/process/exitcode"
	"github.com/tidegate-cdc/tidegate/internal/text/screen"
	"github.com/tidegate-cdc/tidegate/slot"
)

const exampleURL = "postgres://localhost:5432/app"

// defaultSlot is the default of slot.name.
const defaultSlot = "tidegate"

// readTimeout bounds the search for outboxes in a database.
const readTimeout = 30 * time.Second

// draft returns the new configuration: for the outboxes of the database at --url, or else for the tables that migrate creates.
func (f *initFlags) draft(ctx context.Context, ask *prompter, r *initReport) (config.Draft, error) {
	if title, _ := grants.Title(f.provider); f.provider != "" && title == "" {
		return config.Draft{}, &exitcode.Error{
			Code: exitcode.Usage, Err: fmt.Errorf("init: unknown --provider %s", f.provider), Hint: "one of " + strings.Join(grants.Providers(), ", "),
		}
	}
	if f.url == "" {
		at, _, err := loginAs(exampleURL, f.roleOr(grants.DefaultName))
		d := config.Draft{Values: map[string]string{"postgres.url": at}}
		if _, slots := grants.Title(f.provider); f.kind == "poll" || f.kind == "" && (!slots && f.provider != "" || grants.OnRequest(f.provider)) {
			d.Values["source.kind"] = "poll"
		}
		return d, err
	}
	at, hadPassword, err := loginAs(f.url, f.role)
	if err != nil {
		return config.Draft{}, err
	}
	end := f.settings.working("searching the database for outboxes")
	seen, err := readDatabase(ctx, f.url, detect.Request{Tables: f.tables, Outboxes: f.outboxes, Role: f.role})
	end()
	if err != nil {
		return config.Draft{}, err
	}
	if len(f.tables) > 0 && len(seen.Tables)+len(f.outboxes) == 0 {
		return config.Draft{}, seen.noTable(f.settings.errs)
	}
	// Scripts of 0.2.0 pass --postgres-url before they create public.outbox.
	if i := slices.IndexFunc(seen.finds, func(o detect.Find) bool { return o.Queue }); i >= 0 && f.mayBeAway {
		return config.Draft{}, fmt.Errorf("%s is a job queue", seen.finds[i].Table)
	}
	f.skipStores(&seen)
	f.settleSubjects(ctx, seen.finds)
	f.provider = cmp.Or(f.provider, seen.signs.Provider())
	polls, why := f.withoutSlot(seen.signs)
	if !polls && f.kind == "" {
		f.keepSlot(seen.finds)
		polls, why = seen.holdRows(why, f.former.Kind == "")
	}
	for i := range seen.finds {
		seen.finds[i] = seen.finds[i].For(polls)
		if err := ask.about(ctx, &seen.finds[i]); err != nil {
			return config.Draft{}, err
		}
	}
	if err := seen.keepUsable(polls, len(f.outboxes) > 0); err != nil {
		return config.Draft{}, err
	}
	r.add(seen)
	r.roleExists = slices.Contains(seen.signs.Roles, f.role)
	r.needsGrants = polls || f.role != "" || len(seen.Tables) > 0
	d := detect.Draft(seen.finds, seen.skipped, polls)
	if err := seen.addTables(&d, polls); err != nil {
		return d, err
	}
	d.Values["postgres.url"] = at
	r.undecided = d.Values["slot.snapshot"] == ""
	if why != "" {
		d.Notes = append([]string{why}, d.Notes...)
	}
	if name := detect.FreeSlotName(defaultSlot, seen.database, seen.foreignSlots); name != defaultSlot && !polls && !f.namesSlot {
		d.Values["slot.name"] = name
		d.Notes = append(d.Notes, "The server has a slot "+defaultSlot+" of another database or program, so this source uses the slot "+name+".")
	}
	d.Values["source.name"] = seen.database // so that renaming the database changes no message id
	if !sourceName.MatchString(seen.database) {
		d.Values["source.name"] = suggestSource(seen.database)
	}
	switch {
	case f.passwordFile != "":
	case f.role != "" && !r.roleExists:
		d.Notes = append(d.Notes, "The new role gets no password. If the server asks for one, run init again with --force --password-file FILE, "+
			"or set one in psql with "+grants.SetPassword(f.role)+".")
	case hadPassword:
		d.Notes = append(d.Notes, "The password was left out: set PGPASSWORD, PGPASSFILE or postgres.url_file.")
	}
	return d, nil
}

// addTables adds the tables of --table to a draft, or else a note about the layers that no outbox refers to.
func (s *seen) addTables(d *config.Draft, polls bool) error {
	if len(s.Tables) > 0 && len(s.finds) == 0 {
		d.Notes, d.Values["slot.snapshot"] = nil, "publish"
	}
	for _, t := range s.Tables {
		if polls {
			return usage("init: --table needs a replication slot, and this source is polled", "fill an outbox with triggers instead: see docs/capture.md")
		}
		if slices.ContainsFunc(s.finds, func(f detect.Find) bool { return f.Table == t.Name }) {
			return usage("init: "+screen.Printable(t.Name)+" is given with --table and with --outbox", "keep one of the two")
		}
		d.Tables = append(d.Tables, t.Item())
	}
	d.Notes = append(d.Notes, s.tableNotes()...)
	layers := slices.DeleteFunc(s.Layers, func(name string) bool {
		return slices.ContainsFunc(s.finds, func(f detect.Find) bool { return f.Table == name || f.Feature.Table == name })
	})
	if len(layers) > 0 && !polls {
		d.Notes = append(d.Notes, "Found "+count(len(layers), "layer", "layers")+" with a geometry: "+cut(strings.Join(layers, ", "), 200)+
			". To publish one without an outbox, run init again with --force --table NAME.")
	}
	return nil
}

// skipStores skips the event stores beside an outbox, unless the user has named the tables.
func (f *initFlags) skipStores(s *seen) {
	if len(f.outboxes) > 0 {
		return
	}
	var stores []detect.Skipped
	s.finds, stores = detect.WithoutStores(s.finds, func(table string) bool { return f.former.Subjects[table] != "" })
	s.skipped = append(s.skipped, stores...)
}

// keepSlot counts the outboxes as streamed if init runs with --force, unless they are polled already. A script may write its file at each
// start, and must not begin to mark or delete rows by itself.
func (f *initFlags) keepSlot(finds []detect.Find) {
	polled := func(o detect.Find) bool { return o.Polled && o.Waits != "" }
	polledBefore := f.former.Kind == "" && slices.ContainsFunc(finds, polled)
	if !f.force || polledBefore {
		return
	}
	for i, o := range finds {
		finds[i].Streamed = !polled(o)
	}
}

// holdRows chooses polling for outboxes whose rows have to wait, if mayPoll is set. If the source needs a slot, it skips these outboxes
// instead, unless they are streamed. why is the note about the source kind so far.
func (s *seen) holdRows(why string, mayPoll bool) (polls bool, note string) {
	if waits := detect.NeedPolling(s.finds); waits != "" && len(s.Tables) == 0 && mayPoll {
		return true, waits
	}
	var waiting []detect.Skipped
	s.finds, waiting = detect.WithoutWaiting(s.finds)
	s.skipped = append(s.skipped, waiting...)
	return false, why
}

// keepUsable skips the outboxes that the source kind cannot publish. It fails if that leaves none, or if a requested table is skipped.
func (s *seen) keepUsable(polls, requested bool) error {
	refuse := func(t detect.Skipped, hint string) error {
		return &exitcode.Error{Code: exitcode.Usage, Err: errors.New("init: " + screen.Printable(t.Table+": "+t.Reason)), Hint: hint}
	}
	if requested && len(s.skipped) > 0 {
		return refuse(s.skipped[0], "see docs/your-outbox.md, which also shows how to map a table by hand")
	}
	usable, others := detect.Usable(s.finds, polls)
	if len(others) > 0 && (requested || len(usable) == 0) {
		if strings.Contains(others[0].Table, `"`) { // in either source kind
			return refuse(others[0], "")
		}
		return refuse(others[0], "to read the table as it is, use --source-kind "+map[bool]string{true: "wal", false: "poll"}[polls])
	}
	s.finds, s.skipped = usable, append(s.skipped, others...)
	return nil
}

// withoutSlot reports whether the tables are polled: on request, or because the provider allows no slot. why is a note about that, or
// about a setting that a slot needs and an operator may be able to change.
func (f *initFlags) withoutSlot(s detect.Signs) (polls bool, why string) {
	if f.kind == "poll" {
		return true, ""
	}
	provider := cmp.Or(f.provider, s.Provider())
	title, slots := grants.Title(provider)
	if !slots && f.kind == "" {
		return true, title + " allows no logical replication slots, so the outboxes are polled (source.kind: poll)."
	}
	level, version := s.Settings["wal_level"], s.Settings["server_version_num"]
	if grants.OnRequest(provider) && level != "logical" && f.kind == "" {
		return true, title + " has not enabled logical replication here, so the outboxes are polled (source.kind: poll). See docs/providers.md."
	}
	if level == "logical" || level == "replica" && version >= "190000" {
		return false, ""
	}
	return false, "wal_level is " + level + ", and a slot needs logical, which takes a restart. If that is not possible, set source.kind: poll by running init again with --force --source-kind poll."
}

func (f *initFlags) roleOr(name string) string {
	if f.role != "" {
		return f.role
	}
	return name
}

var (
	sourceName = regexp.MustCompile(`^[A-Za-z0-9_-]{1,64}$`)
	notInName  = regexp.MustCompile(`[^A-Za-z0-9_-]+`)
)

// suggestSource returns a valid source name that resembles the database's name.
func suggestSource(database string) string {
	name := strings.Trim(notInName.ReplaceAllString(database, "_"), "_")
	if name == "" {
		return "app"
	}
	return name[:min(len(name), 64)]
}

// loginAs returns a URL or keyword string without its password and, if role is not empty, with role as the user.
func loginAs(conn, role string) (at string, hadPassword bool, err error) {
	if err := config.CheckPostgresURL(conn); err != nil {
		return "", false, &exitcode.Error{Code: exitcode.Usage, Err: fmt.Errorf("--url %w", err), Hint: config.PostgresForm}
	}
	at, hadPassword = config.WithoutPasswords(conn)
	if !strings.HasPrefix(conn, "postgres://") && !strings.HasPrefix(conn, "postgresql://") {
		if role != "" {
			at += " user='" + strings.NewReplacer(`\`, `\\`, `'`, `\'`).Replace(role) + "'" // the last one counts
		}
		return at, hadPassword, nil
	}
	u, err := url.Parse(at)
	if err != nil {
		return "", false, &exitcode.Error{Code: exitcode.Usage, Err: errors.New("--url cannot be read"), Hint: config.PostgresForm}
	}
	if role != "" { // the parameter, as in a JDBC URL, would override it
		pairs := slices.DeleteFunc(strings.Split(u.RawQuery, "&"), func(pair string) bool { return strings.HasPrefix(pair, "user=") })
		u.RawQuery = strings.Join(pairs, "&")
	}
	if role == "" {
		role = u.User.Username()
	}
	if u.User = nil; role != "" {
		u.User = url.User(role)
	}
	return u.String(), hadPassword, nil
}

// seen is what init finds in a database.
type seen struct {
	detect.Proposal

	finds        []detect.Find
	skipped      []detect.Skipped
	database     string // its name
	signs        detect.Signs
	foreignSlots []string
}

func readDatabase(ctx context.Context, at string, asked detect.Request) (s seen, err error) {
	timeout := readTimeout
	if slices.ContainsFunc(asked.Tables, detect.IsPattern) {
		timeout *= 10 // each table takes a few round trips
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	conn, err := connectToRead(ctx, at)
	if err == nil {
		defer conn.Close(context.WithoutCancel(ctx))
		s.database = conn.Config().Database
		if s.signs, err = detect.ReadSigns(ctx, conn); err == nil {
			s.Proposal, err = detect.Tables(ctx, conn, asked)
		}
		if err == nil {
			s.foreignSlots, err = detect.ForeignSlots(ctx, conn)
		}
		if err == nil && (len(asked.Tables) == 0 || len(asked.Outboxes) > 0) {
			s.finds, s.skipped, err = detect.Outboxes(ctx, conn, asked.Outboxes...)
		}
	}
	if refused := (*slot.RefusedError)(nil); errors.As(err, &refused) {
		return s, usage("init: "+screen.Printable(refused.Error()), screen.Printable(refused.Fix))
	}
	if usage := new(*exitcode.Error); errors.As(err, usage) {
		return s, err
	}
	if err != nil {
		return s, &exitcode.Error{Code: exitcode.Postgres, Err: oneLine(err), Hint: connectHint(err, "--url")}
	}
	return s, nil
}

// connectToRead connects without prepared statements, so that it also works through poolers.
func connectToRead(ctx context.Context, at string) (*pgx.Conn, error) {
	c, err := pgx.ParseConfig(at)
	if err != nil {
		return nil, err
	}
	c.DefaultQueryExecMode = pgx.QueryExecModeExec
	slot.SetUp(&c.Config, "tidegate_init")
	return pgx.ConnectConfig(ctx, c)
}
