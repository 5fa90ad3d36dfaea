package setup

import (
	"errors"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/operate/detect"
	"github.com/tidegate-cdc/tidegate/internal/process/exitcode"
)

// input is what Decide gets. By default it is a database "shop" that allows slots, with the one outbox public.outbox.
type input struct {
	Facts
	Options
}

// change is one way in which a case differs from the default input.
type change func(*input)

type given []change

func (changes given) input() input {
	in := input{Options: Options{File: config.DefaultFile, URL: "postgres://admin@db/shop", Keys: map[string]string{}}}
	in.Database = &Database{
		Name:     "shop",
		Signs:    detect.Signs{Settings: map[string]string{"wal_level": "logical", "server_version_num": "150014"}, Roles: []string{"admin"}},
		Outboxes: []detect.Find{{Table: "public.outbox", Kind: "event", Keys: map[string]any{}}},
	}

	for _, apply := range changes {
		apply(&in)
	}
	return in
}

// decide also checks that Decide leaves its arguments as they are.
func (changes given) decide(t *testing.T) (*Result, error) {
	t.Helper()
	in := changes.input()
	result, err := Decide(in.Facts, in.Options, nil)
	if !reflect.DeepEqual(in, changes.input()) {
		t.Error("Decide has changed its arguments")
	}
	return result, err
}

// rule says which value follows from an input, and which words a note then has. If note is "", there is none.
type rule struct {
	name  string
	given given
	want  string
	note  string
}

// check runs the rules of one decision. read returns the decided value, and the notes that may explain it.
func check(t *testing.T, rules []rule, read func(*Result) (value string, notes []string)) {
	t.Helper()
	for _, r := range rules {
		t.Run(r.name, func(t *testing.T) {
			result, err := r.given.decide(t)
			if err != nil {
				t.Fatal(err)
			}

			value, notes := read(result)
			if value != r.want {
				t.Errorf("got %q, want %q", value, r.want)
			}

			notes = slices.DeleteFunc(notes, isGeneral)
			all := strings.Join(notes, "\n")
			if !strings.Contains(all, r.note) || r.note == "" && all != "" {
				t.Errorf("the notes are %q, want %q", notes, r.note)
			}
		})
	}
}

// isGeneral reports whether package detect gives a note to every draft of one source kind.
func isGeneral(note string) bool {
	outboxes := given{}.input().Database.Outboxes
	return slices.Contains(detect.Draft(outboxes, nil, false).Notes, note) || slices.Contains(detect.Draft(outboxes, nil, true).Notes, note)
}

func valueOf(key string) func(*Result) (string, []string) {
	return func(r *Result) (string, []string) { return r.Draft.Values[key], r.Report.Notes }
}

func force(in *input)      { in.Force = true }
func noDatabase(in *input) { in.URL, in.Database = "", nil }
func optional(in *input)   { in.SearchIsOptional = true }

func kind(name string) change     { return func(in *input) { in.Kind = name } }
func provider(name string) change { return func(in *input) { in.Provider = name } }
func role(name string) change     { return func(in *input) { in.Role = name } }
func key(path, value string) change {
	return func(in *input) { in.Keys[path] = value }
}

func setting(name, value string) change {
	return func(in *input) { in.Database.Signs.Settings[name] = value }
}

// overwrites sets Force, over a file that has a source kind and, unless subject is "", the outbox.
func overwrites(kind, subject string) change {
	return func(in *input) {
		in.Force = true
		in.Former = config.Former{Kind: kind, Subjects: map[string]string{"public.outbox": subject}}
	}
}

func outbox(edit func(*detect.Find)) change {
	return func(in *input) { edit(&in.Database.Outboxes[0]) }
}

var (
	streamed = outbox(func(f *detect.Find) { f.Streamed, f.Published = true, true })
	polled   = outbox(func(f *detect.Find) { f.Polled, f.Published = true, true })
	dueLater = outbox(func(f *detect.Find) { f.Waits = "rows that are due later" })
)

func withTable(in *input) {
	in.Database.Tables = []detect.Table{{Name: "public.roads", Full: true}}
}

func TestSourceKind(t *testing.T) {
	lowLevel := setting("wal_level", "replica")
	onRender := func(in *input) { in.Database.Signs.Host = "dpg-x.frankfurt-postgres.render.com" }

	check(t, []rule{
		{"a slot is the default", nil, "wal", ""},
		{"the user asks for polling", given{kind("poll")}, "poll", ""},
		{"a former file keeps polling", given{overwrites("poll", "")}, "poll", "which was kept"},
		{"the user overrides the former file", given{overwrites("poll", ""), kind("wal")}, "wal", ""},

		{"wal_level can be changed", given{lowLevel}, "wal", "If that is not possible, set source.kind: poll"},
		{"PostgreSQL 19 needs no change", given{lowLevel, setting("server_version_num", "190000")}, "wal", ""},
		{"the provider allows no slot", given{provider("heroku")}, "poll", "Heroku Postgres allows no logical replication slots"},
		{"the user overrides the provider", given{provider("heroku"), kind("wal")}, "wal", ""},
		{"a detected provider has not enabled slots", given{onRender, lowLevel}, "poll", "Render has not enabled logical replication"},
		{"the provider has enabled slots", given{provider("render")}, "wal", ""},
		{"no database shows that it has", given{provider("render"), noDatabase}, "poll", ""},

		{"rows are due later", given{dueLater}, "poll", "A slot cannot hold them"},
		{"but a slot publishes them already", given{dueLater, streamed}, "wal", ""},
		{"but a script may have used a slot", given{dueLater, force}, "wal", ""},
		{"and a script has polled them", given{dueLater, force, polled}, "poll", "A slot cannot hold them"},
		{"but the former file has a slot", given{dueLater, overwrites("wal", "")}, "wal", ""},
		{"but a table needs a slot", given{dueLater, withTable}, "wal", "Which columns hold secrets"},
	}, func(r *Result) (string, []string) { return r.Report.SourceKind, r.Report.Notes })
}

func TestOnlyANewSourceBeginsToSeparateTenants(t *testing.T) {
	const subject = "outbox.{column:tenant}.{aggregate_type}.{column:aggregate_id}"
	const separated, shared = "each tenant has its own aggregates", "its tenants share aggregates"
	tenants := outbox(func(f *detect.Find) {
		f.Tenants = detect.Tenants{Column: "tenant", Subject: subject, Filter: "outbox.*.*.*"}
	})
	stream := func(subject string) change { return func(in *input) { in.NATS.Subjects = []string{subject} } }

	check(t, []rule{
		{"a new source", given{tenants}, subject, separated},
		{"the former file separates them", given{tenants, streamed, overwrites("wal", subject)}, subject, separated},
		{"the stream shows that they are separated", given{tenants, streamed, stream("outbox.*.*.*")}, subject, separated},
		{"the former file has the default", given{tenants, overwrites("wal", config.DefaultSubject)}, "", shared},
		{"the stream has the default", given{tenants, stream("outbox.*.*")}, "", shared},
		{"it is polled", given{tenants, polled}, "", shared},
	}, func(r *Result) (string, []string) {
		item := r.Draft.Outboxes[0]
		chosen, _ := item.Nested["subject"].(string)
		return chosen, item.Notes
	})
}

func TestSubject(t *testing.T) {
	const former, own = "outbox.{column:eventType...}", "outbox.{event_type}"
	const kept = "keeps the subject that it had"
	stream := func(subjects ...string) change {
		return func(in *input) { in.NATS = NATS{Subjects: subjects} }
	}
	noStream := func(in *input) { in.NATS = NATS{Stream: "OUTBOX"} }

	rules := []rule{
		{"a new outbox", nil, "", ""},
		{"new in the former file", given{overwrites("wal", "")}, "", ""},
		{"the former file has a subject", given{overwrites("wal", own)}, own, kept},
		{"the former file has the default", given{overwrites("wal", config.DefaultSubject), streamed}, "", ""},
		{"the former subject needs a stream's subjects", given{overwrites("wal", "shop.{event_type}")}, former, kept},

		{"published", given{streamed}, former, kept},
		{"published, and the stream shows the default", given{streamed, stream("outbox.*.*")}, "", ""},
		{"the stream takes the former subject", given{stream("outbox.>")}, former, kept},

		{"a script, and no stream", given{force, noStream}, "", ""},
		{"its next start", given{force, stream("outbox.*.*")}, "", ""},
		{"its next start, published", given{force, streamed, stream("outbox.*.*")}, "", ""},
		{"a script whose NATS has lost the stream", given{force, streamed, noStream}, former, kept},
		{"a script whose stream takes the former subject", given{force, stream("outbox.>")}, former, kept},
		{"a script whose stream takes a former subject of one token", given{force, stream("outbox.*", "outbox.*.*")}, former, kept},
		{"a script that cannot see NATS", given{force}, "", ""},
	}

	// Only an outbox to which releases up to 0.6.0 gave another subject has a choice.
	for i := range rules {
		rules[i].given = append(rules[i].given, outbox(func(f *detect.Find) { f.FormerSubject = former }))
	}
	check(t, rules, func(r *Result) (string, []string) {
		subject, _ := r.Report.Outboxes[0].Guessed["subject"].(string) // "" is the default
		return subject, r.Report.Outboxes[0].Notes
	})
}

func TestSlotName(t *testing.T) {
	taken := func(names ...string) change {
		return func(in *input) { in.Database.ForeignSlots = names }
	}

	check(t, []rule{
		{"the default is free", given{taken("other")}, "", ""},
		{"the default is taken", given{taken("tidegate")}, "tidegate_shop", "uses the slot tidegate_shop"},
		{"that name is taken too", given{taken("tidegate", "tidegate_shop")}, "tidegate_shop_2", "uses the slot tidegate_shop_2"},
		{"the user names the slot", given{taken("tidegate"), key("slot.name", "mine")}, "mine", ""},
		{"polling needs none", given{taken("tidegate"), kind("poll")}, "", ""},
	}, valueOf("slot.name"))
}

func TestSourceName(t *testing.T) {
	database := func(name string) change {
		return func(in *input) { in.Database.Name = name }
	}

	check(t, []rule{
		{"the database's name", nil, "shop", ""},
		{"only its valid characters", given{database("my shop!")}, "my_shop", ""},
		{"it has none", given{database("商店")}, "app", ""},
		{"the user names the source", given{func(in *input) { in.SourceName = "eu" }}, "eu", ""},
	}, valueOf("source.name"))
}

func TestReplicas(t *testing.T) {
	named := key("nats.url", "nats://nats")
	nats := func(n NATS) change {
		n.Stream = "OUTBOX"
		return func(in *input) { in.NATS = n }
	}
	room := nats(NATS{Servers: 3, AccountHasRoom: true})

	check(t, []rule{
		{"a new stream has room", given{room}, "3", "stream OUTBOX gets 3 replicas"},
		{"also without a database", given{room, named, noDatabase}, "3", "stream OUTBOX gets 3 replicas"},
		{"the only tier, behind a leaf node", given{nats(NATS{TierReplicas: 3})}, "3", "no tier for one replica"},
		{"the only tier is for five", given{nats(NATS{Servers: 3, TierReplicas: 5})}, "5", "stream OUTBOX gets 5 replicas"},

		{"the stream exists", given{nats(NATS{Subjects: []string{">"}})}, "", ""},
		{"the server is in no cluster", given{nats(NATS{Servers: 1, AccountHasRoom: true})}, "", ""},
		{"NATS is neither named nor reached", nil, "", ""},

		// The bridge chooses.
		{"NATS is named, but not reached", given{named}, "", ""},
		{"behind a leaf node", given{nats(NATS{AccountHasRoom: true})}, "", ""},
		{"too few servers answer", given{nats(NATS{Servers: 2, AccountHasRoom: true})}, "", ""},
		{"the account has no room", given{nats(NATS{Servers: 3})}, "", ""},
	}, func(r *Result) (string, []string) {
		if len(r.Draft.Streams) == 0 {
			return "", r.Report.Notes
		}
		return r.Draft.Streams[0].Values["replicas"], r.Report.Notes
	})
}

func TestMaxAgeIsAskedOnlyIfTheStreamNeedsASize(t *testing.T) {
	load := func(in input, answers Answers) (*config.Config, error) {
		result, err := Decide(in.Facts, in.Options, answers)
		if err != nil {
			t.Fatal(err)
		}
		var text strings.Builder
		if err := result.Draft.Write(&text); err != nil {
			t.Fatal(err)
		}
		cfg, _, err := config.Load(config.Options{Text: text.String(), Environ: []string{"TIDEGATE_POSTGRES_URL=" + exampleURL}})
		if isOpen := err != nil; result.Report.HasQuestions() != isOpen {
			t.Errorf("the report has questions: %t, but the file loads with %v", result.Report.HasQuestions(), err)
		}
		return cfg, err
	}

	in := given{}.input()
	in.NATS = NATS{Stream: "OUTBOX"}
	if cfg, err := load(in, nil); err != nil || cfg.Streams[0].HasMaxAge() || len(Questions(in.Facts, in.Options)) > 0 {
		t.Fatalf("without a size, max_age is written or asked: %v", err)
	}

	in.NATS.NeedsSize = true
	if _, err := load(in, nil); err == nil || !strings.Contains(err.Error(), "streams[0].max_age") {
		t.Errorf("with the open question, the file loads with %v", err)
	}
	asked := Questions(in.Facts, in.Options)[0]
	for _, answer := range asked.Questions[0].Answers {
		if cfg, err := load(in, Answers{asked.Table: {answer}}); err != nil || !cfg.Streams[0].HasMaxAge() {
			t.Errorf("the answer %v is not written: %v", answer.Value, err)
		}
	}
}

func passwordFile(file PasswordFile) change {
	return func(in *input) {
		file.Path = "/etc/password"
		in.PasswordFile, in.Password = "password", file
	}
}

func TestLogin(t *testing.T) {
	url := func(text string) change {
		return func(in *input) { in.URL = text }
	}

	check(t, []rule{
		{"the user of the URL", nil, "postgres://admin@db/shop", ""},
		{"its password is left out", given{url("postgres://admin:secret@db/shop")}, "postgres://admin@db/shop", "The password was left out"},
		{"so is that of a key", given{key("postgres.url", "postgres://app:secret@db/shop")}, "postgres://app@db/shop", "--postgres-url was left out"},
		{"a new role", given{role("bridge")}, "postgres://bridge@db/shop", "The new role gets no password"},
		{"a new role with a password", given{role("bridge"), passwordFile(PasswordFile{})}, "postgres://bridge@db/shop", ""},
		{"a role replaces the parameter", given{role("admin"), url("postgres://db/shop?user=app")}, "postgres://admin@db/shop", ""},
		{"a role in keywords", given{role("admin"), url("host=db")}, "host=db user='admin'", ""},
		{"a role keeps the suffix", given{routed, role("admin")}, "postgres://admin.b7x2@db/shop", ""},
		{"a suffix is not doubled", given{routed, role("admin.b7x2")}, "postgres://admin.b7x2@db/shop", ""},
		{"a dot of the user's role is no suffix", given{url("postgres://a.b@db/shop"), role("admin")}, "postgres://admin@db/shop", ""},
		{"no database", given{noDatabase}, "postgres://tidegate@localhost:5432/app", ""},
	}, valueOf("postgres.url"))

	check(t, []rule{
		{"NATS without its login", given{key("nats.url", "nats://a:secret@n1,token@n2")}, "nats://n1,n2", "The NATS login was left out"},
	}, valueOf("nats.url"))
}

// routed is a service that routes by the user name.
func routed(in *input) {
	in.URL, in.Database.UserSuffix = "postgres://admin.b7x2@db/shop", ".b7x2"
}

func TestNextCommandNamesTheRoleWithoutItsSuffix(t *testing.T) {
	result, err := given{routed, role("bridge")}.decide(t)
	if err != nil {
		t.Fatal(err)
	}
	if next := result.Report.Next; !strings.Contains(next, "--role bridge |") {
		t.Errorf("next is %s", next)
	}
}

func TestNextCommandSaysIfItNeedsAnAdministrator(t *testing.T) {
	for _, needs := range []bool{false, true} {
		result, err := given{role("bridge"), func(in *input) { in.Database.NeedsAdministrator = needs }}.decide(t)
		if err != nil {
			t.Fatal(err)
		}
		if next := result.Report.Next; strings.Contains(next, "# this login may not create roles") != needs {
			t.Errorf("with an administrator needed: %t, next is %s", needs, next)
		}
	}
}

func TestAdviceForOneTimeStaysOutOfTheFile(t *testing.T) {
	result, err := given{role("bridge"), passwordFile(PasswordFile{Missing: true})}.decide(t)
	if err != nil {
		t.Fatal(err)
	}
	if len(result.Draft.Notes) != 0 || len(result.Report.Notes) != 2 {
		t.Errorf("the file has %q, and the report %q", result.Draft.Notes, result.Report.Notes)
	}
}

func TestCredsFileGetsAPointerToTheScriptForNSC(t *testing.T) {
	result, err := given{func(in *input) { in.HasCredsFile = true }}.decide(t)
	if err != nil {
		t.Fatal(err)
	}
	if notes := strings.Join(result.Report.Notes, " "); !strings.Contains(notes, "init --nats --format nsc") {
		t.Errorf("the notes are %q", notes)
	}
}

func TestNATSThatWantsALoginGetsAPointerToItsUsers(t *testing.T) {
	for _, wants := range []bool{true, false} {
		result, err := given{func(in *input) { in.NATS.WantsLogin = wants }}.decide(t)
		if err != nil {
			t.Fatal(err)
		}
		if notes := strings.Join(result.Report.Notes, " "); strings.Contains(notes, "init --nats") != wants {
			t.Errorf("NATS wants a login: %t, and the notes are %q", wants, notes)
		}
	}
}

func TestNewPassword(t *testing.T) {
	check(t, []rule{
		{"the file exists", given{role("bridge"), passwordFile(PasswordFile{})}, "", ""},
		{"the file is missing", given{role("bridge"), passwordFile(PasswordFile{Missing: true})}, "/etc/password", "out of version control"},
	}, func(r *Result) (string, []string) { return r.NewPasswordFile, r.Report.Notes })
}

var notPolled = outbox(func(f *detect.Find) { f.NotPolled = "it has no key" })

func TestOptionalSearchFallsBackToTheDefaultOutbox(t *testing.T) {
	const example = "postgres://tidegate@localhost:5432/app"
	refused := errors.New("connection refused")
	away := func(in *input) { in.Database, in.SearchError = nil, refused }

	check(t, []rule{
		{"the database is away", given{optional, away}, example, "not searched for outboxes: connection refused"},
		{"its outbox cannot be used", given{optional, kind("poll"), notPolled}, example, "it has no key"},
	}, valueOf("postgres.url"))
}

func TestRefusals(t *testing.T) {
	leftOutTable := func(in *input) {
		in.Options.Tables = []string{"shop.*"}
		in.Database.Omitted = []detect.Omitted{{Table: "shop.log", Reason: "it has no key"}}
	}

	for want, changes := range map[string]given{
		"it cannot be polled":                          {kind("poll"), notPolled},
		"--table needs a replication slot":             {kind("poll"), withTable},
		"every table that --table matches is left out": {leftOutTable},
		"does not change its password":                 {role("admin"), passwordFile(PasswordFile{Missing: true})},
		"--password-file names the configuration file": {role("bridge"), passwordFile(PasswordFile{IsOutput: true})},
	} {
		_, err := changes.decide(t)
		if exitcode.Code(err) != exitcode.Usage || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}

func TestRowsThatMustWaitAreSkippedBesideATable(t *testing.T) {
	result, err := given{dueLater, withTable}.decide(t)
	if err != nil {
		t.Fatal(err)
	}

	isOutbox := func(s Skipped) bool { return s.Table == "public.outbox" }
	if len(result.Report.Outboxes) > 0 || !slices.ContainsFunc(result.Report.Skipped, isOutbox) {
		t.Errorf("got %+v", result.Report)
	}
}

func TestAnswersReachTheSourceAndItsTables(t *testing.T) {
	srid := config.Question{Key: "assume_srid", Answers: []config.Answer{{Value: 4326}}}
	in := given{
		outbox(func(f *detect.Find) { f.HasRows, f.Numbering = true, "ALTER" }),
		func(in *input) {
			in.Database.Tables = []detect.Table{{Name: "public.roads", Keys: map[string]any{}, Questions: []config.Question{srid}}}
		},
	}.input()
	if open := Questions(in.Facts, in.Options); len(open) != 1 || open[0].Table != "public.roads" {
		t.Fatalf("the questions are %+v", open)
	}

	result, err := Decide(in.Facts, in.Options, nil)
	if err != nil || len(result.Report.Questions) != 1 || !strings.HasPrefix(result.Report.Next, "choose an answer for each !choose in the file, then tidegate") {
		t.Fatalf("%+v, %v", result.Report, err)
	}
	result, err = Decide(in.Facts, in.Options, Answers{"public.roads": srid.Answers, WholeSource: result.Report.Questions[0].Answers[1:]})
	if err != nil || result.Report.HasQuestions() || result.Draft.Values["slot.snapshot"] != "skip" || result.Draft.Tables[0].Nested["assume_srid"] != 4326 {
		t.Errorf("%+v, %v", result.Draft, err)
	}
}
