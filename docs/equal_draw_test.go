package docs_test

import (
	"fmt"
	"math/rand/v2"
	"strings"

	"github.com/jackc/pgx/v5"
)

// host is a provider as the user names it, and as it is imitated.
type host struct {
	name          string
	brand         brand
	administrator administrator
	polls         bool // it has no slots
}

var hosts = []host{
	{name: "self", administrator: hasAttribute},
	{name: "rds", administrator: grantsMembership},
	{name: "neon", brand: neon, administrator: hasAttribute},
	{name: "heroku", brand: heroku, administrator: onlyRole, polls: true},
	{name: "planetscale", brand: planetScale, administrator: hasAttribute},
	{name: "cloudsql", brand: cloudSQL, administrator: createsRoles},
	{name: "timescale", brand: timescale, administrator: createsRoles, polls: true},
	{name: "azure", brand: azure, administrator: hasAttribute},
	{name: "render", brand: render, administrator: createsRoles},
}

type object = map[string]any

// application is a drawn database, with the configuration that publishes it.
type application struct {
	host
	random *rand.Rand

	source, role string
	published    string // poll.published, or "" for a slot
	maintained   bool
	hardened     bool // PUBLIC has no privileges
	postGIS      string
	version      int

	schema           []string // statements
	outboxes, tables []object
	// writes insert, update and delete in every table. {n} stands for a new number, and {text} for a word that each message then has.
	writes   []string
	subjects []string // the first tokens of each outbox and table
	names    int
}

// drawApplication takes the provider from the seed, and draws the rest.
func drawApplication(seed, version int) *application {
	a := &application{host: hosts[seed%len(hosts)], random: rand.New(rand.NewPCG(uint64(seed), 1)), version: version}
	a.source = fmt.Sprint("s", seed)
	a.role = "tidegate"
	if a.name != "rds" && a.name != "render" { // their imitations know only that name
		a.role = pick(a, "tidegate", `The "bridge's" role`)
	}
	if a.polls || seed >= len(hosts) && a.chance(4) {
		a.published = pick(a, "mark", "mark", "delete")
	}
	a.maintained, a.hardened, a.postGIS = a.chance(2), a.chance(2), pick(a, "public", "gis")
	a.schema = []string{`CREATE SCHEMA "The Shop"; CREATE SCHEMA geo; CREATE SCHEMA "Types"; CREATE DOMAIN "Types".code AS int;
		CREATE TYPE "Types".stage AS ENUM ('open', 'closed')`}

	outboxes, tables := 1+a.random.IntN(3), 0
	if a.published == "" {
		tables = a.random.IntN(5)
	}
	if tables > 0 && a.chance(4) {
		outboxes = 0
	}
	for range outboxes {
		a.addOutbox()
	}
	for range tables {
		a.addTable()
	}
	return a
}

func pick[T any](a *application, choices ...T) T { return choices[a.random.IntN(len(choices))] }

func (a *application) chance(oneIn int) bool { return a.random.IntN(oneIn) == 0 }

// relation is a table's name.
type relation struct{ schema, name string }

func (r relation) String() string { return r.schema + "." + r.name }

func (r relation) quoted(suffix string) string {
	return pgx.Identifier{r.schema, r.name + suffix}.Sanitize()
}

// fill replaces @ by the table.
func (r relation) fill(sql string) string { return strings.ReplaceAll(sql, "@", r.quoted("")) }

func (a *application) newRelation() relation {
	a.names++
	return relation{pick(a, "public", "The Shop", "geo"), fmt.Sprint(pick(a, "plain", `Order's $$ %s; --`, "übersicht"), a.names)}
}

// create adds a table, perhaps with partitions by its id, and returns the quoted names of all its parts.
func (a *application) create(r relation, columns string, mayBePartitioned bool) (parts []string) {
	if !mayBePartitioned || !a.chance(3) {
		a.schema = append(a.schema, r.fill("CREATE TABLE @ ("+columns+")"))
		return []string{r.quoted("")}
	}

	low, rest, leaf := r.quoted(" low"), r.quoted(" rest"), r.quoted(" leaf")
	a.schema = append(a.schema, r.fill("CREATE TABLE @ ("+columns+") PARTITION BY RANGE (id)"),
		r.fill("CREATE TABLE "+low+" PARTITION OF @ FOR VALUES FROM (0) TO (3)"),
		r.fill("CREATE TABLE "+rest+" PARTITION OF @ DEFAULT PARTITION BY RANGE (id)"), "CREATE TABLE "+leaf+" PARTITION OF "+rest+" DEFAULT")
	return []string{r.quoted(""), low, rest, leaf}
}

// newSubject returns a template that ends with a placeholder.
func (a *application) newSubject(last string) string {
	first := fmt.Sprintf("%s.n%d.", a.source, len(a.subjects))
	a.subjects = append(a.subjects, first)
	return first + last
}

// geometry returns a type and a value that only PostGIS can transform.
func (a *application) geometry() (typ, value string) {
	return a.postGIS + ".geometry(Point, 3857)", "'SRID=3857;POINT(1000000 6000000)'"
}

func (a *application) addOutbox() {
	r := a.newRelation()
	entry := object{"table": r.String()}
	a.outboxes = append(a.outboxes, entry)

	columns := "id bigint PRIMARY KEY, event_type text NOT NULL, created_at timestamptz NOT NULL DEFAULT now(), published_at timestamptz, "
	if a.published == "mark" && a.chance(2) {
		columns += `"Is sent" boolean NOT NULL DEFAULT false, `
		entry["published"] = object{"column": "Is sent", "at": "published_at"}
	}
	const change = "; UPDATE @ SET event_type = 'made' WHERE id = {n}; DELETE FROM @ WHERE id = {n} - 2"

	if a.chance(2) {
		entry["subject"] = a.newSubject("{aggregate_id}")
		a.create(r, columns+"aggregate_type text NOT NULL, aggregate_id text NOT NULL, payload jsonb", true)
		a.writes = append(a.writes, r.fill(`INSERT INTO @ (id, event_type, aggregate_type, aggregate_id, payload) VALUES ({n}, 'made', 'a', '1', '"{text}"')`+change))
		return
	}

	features := a.addFeatures(entry)
	entry["kind"], entry["subject"] = "feature", a.newSubject("{feature_id}")
	entry["feature"] = object{"table": features.String(), "collection": "places", "properties": "name"}
	a.create(r, columns+"feature_id bigint NOT NULL, feature_version bigint NOT NULL, routing_key text, schema_version int NOT NULL DEFAULT 2", true)
	a.writes[len(a.writes)-1] += r.fill("; INSERT INTO @ (id, event_type, feature_id, feature_version) VALUES ({n}, 'made', {n}, 1)" + change)
}

// addFeatures adds the feature table of an outbox. It may be among tables[] too.
func (a *application) addFeatures(outbox object) relation {
	r := a.newRelation()
	typ, value := a.geometry()
	a.create(r, "id bigint PRIMARY KEY, version bigint NOT NULL DEFAULT 1, name text, geom "+typ, true)
	a.writes = append(a.writes, r.fill("INSERT INTO @ VALUES ({n}, 1, '{text}', "+value+"); UPDATE @ SET name = name WHERE id = {n} - 1; DELETE FROM @ WHERE id = {n} - 3"))

	if a.published != "" {
		return r
	}
	outbox["geometry"] = pick(a, "lookup", "wal")
	if a.chance(4) {
		a.tables = append(a.tables, object{"table": r.String(), "columns": "name", "collection": "rows", "subject": a.newSubject("{aggregate_id}")})
	}
	return r
}

func (a *application) addTable() {
	r := a.newRelation()
	entry := object{"table": r.String(), "columns": []string{"name"}, "collection": "rows", "subject": a.newSubject("{aggregate_id}")}
	a.tables = append(a.tables, entry)

	columns := "id " + pick(a, "int", "int", `"Types".code`) + ` NOT NULL, name text, "The stage" "Types".stage NOT NULL DEFAULT 'open', iban text`
	if a.chance(3) {
		columns += ", twice int GENERATED ALWAYS AS (id * 2) STORED"
	}
	needsFull := false
	if a.chance(3) {
		typ, value := a.geometry()
		columns += ", geom " + typ + " DEFAULT " + value
		entry["geometry"] = pick(a, "", "geom", "none")
		needsFull = entry["geometry"] != "none"
	}
	if a.chance(3) {
		entry["only"] = pick(a, object{"The stage": "open"}, object{"iban": nil})
		needsFull = true
	}

	keys := pick(a, "PRIMARY KEY (id)", `PRIMARY KEY (id, "The stage")`, `PRIMARY KEY (id), UNIQUE ("The stage", id)`, "UNIQUE (id)")
	hasPrimary, hasUnique := strings.Contains(keys, "PRIMARY"), strings.Contains(keys, "UNIQUE")
	switch {
	case !hasPrimary:
		entry["key"] = "id"
	case hasUnique && a.chance(2):
		entry["key"] = []string{"id", "The stage"}
	}
	parts := a.create(r, columns+", "+keys, hasPrimary)

	keyIsPrimary := entry["key"] == nil
	switch a.random.IntN(6) {
	case 0:
		a.schema = append(a.schema, "ALTER TABLE "+pick(a, parts...)+" REPLICA IDENTITY NOTHING")
	case 1:
		a.schema = append(a.schema, "ALTER TABLE "+pick(a, parts...)+" REPLICA IDENTITY FULL")
	case 2: // another program reads it
		if hasPrimary {
			a.schema = append(a.schema, fmt.Sprintf("CREATE PUBLICATION other%d FOR TABLE %s", a.names, parts[0])+a.sendGenerated())
		}
	case 3: // FULL would make UPDATE fail
		if a.version >= 18 && keyIsPrimary && !needsFull {
			a.schema = append(a.schema, r.fill("ALTER TABLE @ ADD thrice int GENERATED ALWAYS AS (length(name) * 3) VIRTUAL"))
		}
	}
	a.writes = append(a.writes, r.fill("INSERT INTO @ (id, name) VALUES ({n}, ''); UPDATE @ SET name = '{text}' WHERE id = {n}; DELETE FROM @ WHERE id = {n} - 2"))
}

func (a *application) sendGenerated() string {
	if a.version < 18 {
		return ""
	}
	return " WITH (publish_generated_columns = stored)"
}

// configuration returns the configuration, with the URLs of the two servers.
func (a *application) configuration(postgres, nats string) object {
	c := object{
		"source": object{"name": a.source}, "postgres": object{"url": postgres}, "nats": object{"url": nats},
		"streams":  []object{{"name": "OUTBOX", "max_age": "24h"}},
		"outboxes": append([]object{}, a.outboxes...), "tables": append([]object{}, a.tables...),
	}
	if a.published == "" {
		c["slot"] = object{"snapshot": "publish"}
	} else {
		c["source"], c["poll"] = object{"name": a.source, "kind": "poll"}, object{"published": a.published}
	}
	if a.maintained {
		c["retention"] = object{"keep": "192h"}
	}
	return c
}
