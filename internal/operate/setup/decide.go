package setup

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/operate/detect"
	"github.com/tidegate-cdc/tidegate/internal/operate/grants"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgsession"
)

// exampleURL is the postgres.url of a draft for which no database was searched.
const exampleURL = "postgres://localhost:5432/app"

// defaultSlot is the default of slot.name.
const defaultSlot = "tidegate"

// Answers holds the user's answers by table, in the order of its questions. The questions after the last answer stay open.
// Those to the questions of Report.Questions are under WholeSource.
type Answers map[string][]config.Answer

// WholeSource stands for all tables in Answers and in Open.
const WholeSource = ""

// Open is a table, the stream or WholeSource, with the questions that the user has to answer.
type Open struct {
	Table     string
	Questions []config.Question
}

// Result is what init writes and reports.
type Result struct {
	Draft  config.Draft
	Report *Report
	// NewPasswordFile is the path at which a random password has to be written, or "".
	NewPasswordFile string

	url string // of the database that the draft is for; "" if none was searched
	// nextIfDenied replaces Report.Next if the preview may not read a table.
	nextIfDenied string
}

// Questions returns the outboxes, tables and stream about which the user has to decide something. The questions about the whole source
// depend on the answers, and are in the report of Decide.
// It makes the same choices as Decide, so that the answers fit there. It returns nil without a database, and if checkFinds fails, which Decide
// reports.
func Questions(f Facts, o Options) (open []Open) {
	d := newDecision(f, o)
	if f.Database == nil || d.checkFinds() != nil {
		return nil
	}

	d.chooseOutboxes()
	for _, outbox := range d.outboxes {
		open = append(open, Open{outbox.Table, outbox.Questions})
	}
	for _, t := range f.Database.Tables {
		open = append(open, Open{t.Name, t.Questions})
	}
	open = append(open, Open{d.streamSubject(), d.streamQuestions()})
	return slices.DeleteFunc(open, func(o Open) bool { return len(o.Questions) == 0 })
}

// Decide returns the new configuration and its report. It does no I/O, and changes none of its arguments.
// With SearchIsOptional, a failure to search or to draft for the database becomes a note in a draft without one.
func Decide(f Facts, o Options, answers Answers) (*Result, error) {
	d := newDecision(f, o)
	searchError := f.SearchError

	if f.Database != nil {
		searchError = d.draftForDatabase(answers)
	}
	mayUseDefault := o.SearchIsOptional && len(d.ofOtherSchemas()) == 0 // the default outbox may be one of these
	if searchError != nil && !mayUseDefault {
		return nil, searchError
	}
	if f.Database == nil || searchError != nil {
		if err := d.draftWithoutDatabase(); err != nil {
			return nil, err
		}
	}

	if err := d.addOptions(); err != nil {
		return nil, err
	}
	for _, answer := range answers[WholeSource] {
		d.Draft.Answer(answer)
	}
	if searchError != nil {
		d.tell("The database of --postgres-url was not searched for outboxes: " + pgsession.OneLine(searchError).Error() +
			". To search it, run init again with --force --url URL, which overwrites the file.")
	}
	d.pointToNATSUsers()
	d.addStream(answers)
	if err := d.addPasswordFile(); err != nil {
		return nil, err
	}

	d.finishReport()
	return &d.Result, nil
}

// pointToNATSUsers names the command that prints the users, if NATS has logins. That command needs a file.
func (d *decision) pointToNATSUsers() {
	if d.options.File == Stdout {
		return
	}

	flag := ConfigFlag(d.options.File)
	switch {
	case d.facts.HasCredsFile:
		d.tell("The NATS login is a .creds file. tidegate init --nats --format nsc" + flag + " prints a script that adds the users.")
	case d.facts.NATS.WantsLogin:
		d.tell("NATS wants a login. tidegate init --nats" + flag + " prints the users to add to it. If it takes .creds files, add --format nsc.")
	}
}

// decision is the working state of Decide.
type decision struct {
	Result

	// facts and options are only read.
	facts   Facts
	options Options

	// askedKind is the source kind of the options, or else poll if the former file polls. If it is "", the facts decide.
	askedKind string
	// provider is that of the options, or else the detected one.
	provider string

	// polls is the chosen source kind, and kindNote explains it.
	polls    bool
	kindNote string
	// outboxes go into the draft. Each step may move some of them to skipped.
	outboxes []detect.Find
	skipped  []detect.Skipped
	// tables are those of the facts, with the user's answers.
	tables []detect.Table
	// told has the notes that the file does not get.
	told []string
}

func newDecision(f Facts, o Options) *decision {
	d := &decision{facts: f, options: o, askedKind: o.Kind, provider: o.Provider}
	d.Report = &Report{File: o.File, Outboxes: []Found{}, Skipped: []Skipped{}}

	d.options.Role = strings.TrimSuffix(o.Role, d.userSuffix())
	if d.keepsPolling() {
		d.askedKind = "poll"
	}
	return d
}

// keepsPolling reports whether the source kind is taken over from a former file that polls.
func (d *decision) keepsPolling() bool {
	return d.options.Kind == "" && d.facts.Former.Kind == "poll"
}

// note adds a note to the report and to the file.
func (d *decision) note(text string) {
	d.Draft.Notes = append(d.Draft.Notes, text)
}

// tell adds a note to the report alone: an error, or advice that is followed once.
func (d *decision) tell(text string) {
	d.note(text)
	d.told = append(d.told, text)
}

// draftWithoutDatabase drafts a configuration for the outbox that tidegate migrate creates.
func (d *decision) draftWithoutDatabase() error {
	url, _, err := loginAs(exampleURL, cmp.Or(d.options.Role, grants.DefaultName))
	if err != nil {
		return err
	}

	d.Draft = config.Draft{Values: map[string]string{"postgres.url": url}}
	if d.pollsWithoutDatabase() {
		d.Draft.Values["source.kind"] = "poll"
	}
	return nil
}

// draftForDatabase drafts a configuration for what the search has found. If it fails, the report stays empty.
// d.url then stays "", and d.Draft may be incomplete.
func (d *decision) draftForDatabase(answers Answers) error {
	url, hadPassword, err := loginAs(d.options.URL, d.user())
	if err != nil {
		return err
	}
	if err := d.checkFinds(); err != nil {
		return err
	}

	d.chooseOutboxes()
	d.answer(answers)
	if err := d.skipUnusable(); err != nil {
		return err
	}
	if err := d.checkSchemas(); err != nil {
		return err
	}

	d.Draft = detect.Draft(d.outboxes, d.skipped, d.polls)
	d.told = append(d.told, detect.TakeOverNotes(d.outboxes, d.polls)...)
	d.noteMissingOutbox()
	if err := d.addTables(); err != nil {
		return err
	}
	if d.kindNote != "" {
		d.Draft.Notes = slices.Insert(d.Draft.Notes, 0, d.kindNote)
	}

	d.Draft.Values["postgres.url"] = url
	d.Draft.Values["source.name"] = SourceName(d.facts.Database.Name) // so that renaming the database changes no message id
	d.chooseSlotName()
	d.notePassword(hadPassword)

	d.url = d.options.URL
	d.reportTables()
	return nil
}

// searched reports whether the draft is for a database that was searched.
func (d *decision) searched() bool {
	return d.url != ""
}

// chooseSlotName names another slot if the default is taken. All databases of a server share the names of slots.
func (d *decision) chooseSlotName() {
	if d.polls || d.options.Keys["slot.name"] != "" {
		return
	}

	db := d.facts.Database
	name := detect.FreeSlotName(defaultSlot, db.Name, db.ForeignSlots)
	if name == defaultSlot {
		return
	}

	d.Draft.Values["slot.name"] = name
	d.note("The server has a slot " + defaultSlot + " of another database or program, so this source uses the slot " + name + ".")
}

// addOptions adds what the user has set. It overrides what was found.
func (d *decision) addOptions() error {
	keys, notes, err := keysWithoutSecrets(d.options.Keys, d.user())
	if err != nil {
		return err
	}

	d.Draft.Annotated = d.options.Annotated
	maps.Copy(d.Draft.Values, keys)
	d.Draft.Questions = slices.DeleteFunc(d.Draft.Questions, func(q config.Question) bool { return keys[q.Key] != "" })
	if name := d.options.SourceName; name != "" {
		d.Draft.Values["source.name"] = name
	}

	for _, note := range notes {
		d.tell(note)
	}
	if d.keepsPolling() {
		d.tell("The file had source.kind: poll, which was kept. For a slot, add --source-kind wal.")
	}
	return nil
}
