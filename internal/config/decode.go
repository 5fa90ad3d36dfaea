package config

import (
	"cmp"
	"fmt"
	"reflect"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/tidegate-cdc/tidegate/event"
)

// decode returns the configuration that the sources contain. Keys that none of them has get their default.
// If tables has items and outboxes is not given, the default outbox is dropped.
func (l *loader) decode() *Config {
	cfg := &Config{Streams: make([]Stream, l.items["streams"]), Outboxes: make([]Outbox, l.items["outboxes"])}
	if n := l.items["tables"]; n > 0 {
		cfg.Tables = make([]Table, n)
		if !l.isGiven("outboxes") {
			l.items["outboxes"], cfg.Outboxes = 0, nil
		}
	}
	eachKey(reflect.ValueOf(cfg).Elem(), "", l.set)
	return cfg
}

// set sets the field of the key at path.
// The value is that of the key or of the file that <path>_file names, whichever has the stronger source, and else the default. set writes it back
// to l.values in its normalized form, where problems and Origins read it.
func (l *loader) set(path string, field reflect.Value) {
	key, given := l.keys[withoutIndex(path)], l.values[path]
	if file := l.values[path+fileSuffix]; file.raw != nil {
		switch {
		case file.source > given.source:
			given = l.readSecret(path, file)
		case file.source == given.source:
			l.values[path] = value{given.raw, file.origin, file.source}
			l.problem(path, "is given twice, as "+lastName(path)+" and as "+lastName(path)+fileSuffix, "keep one of the two")
			return
		}
	}
	if given.raw == nil {
		given = value{raw: key.Default, origin: "default"}
	}
	if path == "postgres.url" {
		l.pastedURL, _ = given.raw.(string)
	}
	given.raw = normalize(key, path, given.raw)
	l.values[path] = given

	_, isGroup := given.raw.(map[string]any)
	switch {
	case field.Kind() == reflect.Map:
		l.setEntries(path, field)
	case isGroup && key.isField(): // setFields reads it, when the outbox's kind is known
	case key.Path == orderBy && given.raw == "": // no column, not one with an empty name
	case (key.Path == replicas || key.Path == maxAge) && given.raw == "": // no value stands for these defaults, so they are not shown
		delete(l.values, path)
	case key.Path == tableColumns:
		l.setTableColumns(path, field)
	default:
		l.setValue(key, path, field)
	}
}

// normalize returns the one form in which a value is parsed and shown, of the several in which it may be written.
func normalize(key Key, path string, raw any) any {
	if text, isText := raw.(string); isText {
		raw = cleanValue(key, text)
	}
	if path == passwordCommand {
		raw = asArguments(raw)
	}
	if key.Path == pending {
		raw = withNulls(raw)
	}
	if literalPath.MatchString(path) {
		raw = asText(raw)
	}
	return raw
}

// setValue sets a field whose type says how its value is written.
func (l *loader) setValue(key Key, path string, field reflect.Value) {
	if err := parseValue(field, l.values[path].raw); err != nil {
		l.problem(path, err.reason, err.hint)
		_ = parseValue(field, key.Default) // so that its relations to other values are still checked
		return
	}
	l.checkAllowed(key, path, formatValue(field))
}

// readSecret returns the content of a file, without the line break that editors add at the end.
// If the file cannot be read, it records a problem and returns the zero value. path is the key without _file.
func (l *loader) readSecret(path string, file value) value {
	name := fmt.Sprint(file.raw)
	text, err := ReadSecret(name)
	if err != nil {
		l.problems = append(l.problems, Problem{
			Key: path + fileSuffix, Value: MaskMisplaced(name), Origin: file.origin,
			Reason: "read secret: " + reason(err) + l.variableNote(path+fileSuffix), Hint: "name a file that holds the secret and that this user can read",
		})
		l.failed[path] = true
		return value{}
	}

	if strings.TrimSpace(text) != text && strings.HasSuffix(path, "password") {
		l.warnings = append(l.warnings, Problem{
			Key: path + fileSuffix, Origin: file.origin, Reason: "the password begins or ends with white space, which counts as a part of it",
			Hint: "if the login fails, remove that white space from " + MaskMisplaced(name),
		})
	}
	return value{text, file.origin + ", file " + name, file.source}
}

// checkAllowed records a problem if the key does not allow a value.
func (l *loader) checkAllowed(key Key, path, value string) {
	if len(key.Values) == 0 || slices.Contains(key.Values, value) {
		return
	}
	hint := "write " + alternatives(key.Values)
	if near := nearest(value, key.Values); near != "" && len(key.Values) > 1 {
		hint += "; did you mean " + near + "?"
	}
	l.problem(path, "is not allowed", hint)
}

// alternatives returns values as "a, b or c". values must not be empty. Only the first may be "", which is shown in quotes.
func alternatives(values []string) string {
	last := len(values) - 1
	if last == 0 {
		return values[0]
	}
	text := strings.Join(values[:last], ", ") + " or " + values[last]
	if values[0] == "" {
		return `""` + text
	}
	return text
}

// derive sets the defaults that depend on other values.
// It runs before check, so values may be invalid. For each outbox, setOptional needs the subject and the results of setFields and
// completeColumns.
func (l *loader) derive(cfg *Config) {
	l.deriveSourceName(cfg)
	// Unlike setDefault, this also replaces a value that was set to "".
	if cfg.NATS.InboxPrefix == "" && cfg.NATS.Context == "" && isSourceName(cfg.Source.Name) { // a context may have its own
		cfg.NATS.InboxPrefix = "_INBOX_tidegate." + cfg.Source.Name
		l.values["nats.inbox_prefix"] = value{raw: cfg.NATS.InboxPrefix, origin: "default, from source.name"}
	}
	if cfg.followsFeatures() {
		l.setDefault("slot.features_publication", &cfg.Slot.FeaturesPublication, cfg.Slot.Publication+"_features", "default, from slot.publication")
	}

	for i := range cfg.Streams {
		cfg.Streams[i].hasMaxAge = l.isGiven(fmt.Sprintf("streams[%d].max_age", i))
	}

	l.deriveTables(cfg)
	for i := range cfg.Outboxes {
		o, path := &cfg.Outboxes[i], fmt.Sprintf("outboxes[%d].", i)
		if len(cfg.Streams) == 1 {
			l.setDefault(path+"stream", &o.Stream, cfg.Streams[0].Name, "default, the only stream")
		}

		subject := eventSubject
		if o.Kind == "feature" {
			subject = featureSubject
			_, name, _ := strings.Cut(o.Feature.Table, ".")
			l.setDefault(path+"feature.collection", &o.Feature.Collection, name, "default, the table's name")
		}
		l.setDefault(path+"subject", &o.Subject, subject, "default")

		l.setFields(o, path+"columns")
		l.completeColumns(o, path+"columns")
		l.setOptional(o, path+"columns")
		l.dropOtherKind(o, path)
	}
}

// deriveSourceName names the source after the database. As with every client, that is named after the user if none is given.
// A given source.name stays. A derived name may be invalid, which checkPostgres reports.
func (l *loader) deriveSourceName(cfg *Config) {
	if l.failed["source.name"] || checkTLSFiles(cfg.Postgres.URL) != nil {
		return
	}
	db, err := pgconn.ParseConfig(cfg.Postgres.URL)
	if err != nil { // checkPostgres reports it
		return
	}

	name := cmp.Or(db.Database, db.User)
	if !isSourceName(name) && maskPostgres(cfg.Postgres.URL) == mask { // it may be a part of the password
		name = mask
	}
	l.setDefault("source.name", &cfg.Source.Name, name, "default, the database's name")
}

// setDefault sets a field that was not given.
func (l *loader) setDefault(path string, field *string, text, origin string) {
	if !l.isGiven(path) && text != "" {
		*field = text
		l.values[path] = value{raw: text, origin: origin}
	}
}

// completeColumns sets the remaining columns to their default names if at least one was given. Otherwise o.Columns stays zero.
// A detected column, such as headers, is used only if the table has it. If it is given, it goes into o.named and must exist. A name that depends
// on the table is deleted from l.values, so it has no origin and is not shown.
func (l *loader) completeColumns(o *Outbox, path string) {
	columns := reflect.ValueOf(&o.Columns).Elem()
	anyGiven := false
	eachKey(columns, path, func(child string, _ reflect.Value) { anyGiven = anyGiven || l.isGiven(child) })
	if !anyGiven { // all names depend on the table
		eachKey(columns, path, func(child string, _ reflect.Value) { delete(l.values, child) })
		return
	}

	defaults := map[string]string{}
	eachKey(reflect.ValueOf(Columns(event.DefaultColumns(o.EventKind()))), path, func(child string, name reflect.Value) {
		defaults[child] = name.String()
	})

	eachKey(columns, path, func(child string, column reflect.Value) {
		isDetected := event.IsDetected(o.EventKind(), lastName(child))
		if l.isGiven(child) {
			if isDetected {
				o.named = append(o.named, lastName(child))
			}
			return
		}
		column.SetString(defaults[child])
		if isDetected {
			delete(l.values, child)
		}
	})
}

// dropOtherKind removes the keys that are only for outboxes of the other kind, and records a problem if they were given.
// A column that is given as "" is no problem. Outside columns, only kind feature has keys of its own.
func (l *loader) dropOtherKind(o *Outbox, path string) {
	if o.Kind != "event" && o.Kind != "feature" { // it is refused
		return
	}
	eachKey(reflect.ValueOf(o).Elem(), strings.TrimSuffix(path, "."), func(child string, field reflect.Value) {
		kind := l.keys[withoutIndex(child)].Kind
		if kind == "" || kind == o.Kind {
			return
		}

		switch {
		case strings.HasPrefix(child, path+"columns."):
			l.require(field.IsZero(), child, "is not for kind "+o.Kind, "remove it")
		case l.isGiven(child):
			l.problem(child, "is for kind feature, and this outbox is of kind event", "remove it, or write "+path+"kind: feature")
		}
		field.SetZero()
		delete(l.values, child)
	})
}
