package config

import (
	"fmt"
	"io"
	"iter"
	"reflect"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"go.yaml.in/yaml/v3"

	"github.com/tidegate-cdc/tidegate/internal/pg/pgquote"
	"github.com/tidegate-cdc/tidegate/internal/pg/sqlcaution"
	"github.com/tidegate-cdc/tidegate/internal/text/units"
)

// Draft is the content of a new configuration file.
type Draft struct {
	// Annotated explains every key, and writes those without a value as comments, with their defaults.
	Annotated bool
	// Values holds the keys outside the lists, such as "postgres.url".
	Values map[string]string
	// Streams and Outboxes are the items of the two lists. Their keys are relative, such as "name" or "columns.id". An empty
	// list gets one default item.
	Streams, Outboxes []DraftItem
	// Tables are the items of tables. With one, no default outbox is written.
	Tables []DraftItem
	// Skipped holds outboxes that are written as comments, to be completed by hand.
	Skipped []DraftItem
	// Notes are written at the top of the file, for its first reader.
	Notes []string
	// Questions take the place of keys outside the lists. Load refuses the file until each is answered.
	Questions []Question
}

// Answer sets the key of the first question, which must exist, and removes that question.
func (d *Draft) Answer(a Answer) {
	d.Values[d.Questions[0].Key] = fmt.Sprint(a.Value)
	d.Questions = d.Questions[1:]
}

// DraftItem is one item of a list.
type DraftItem struct {
	Values map[string]string
	Nested map[string]any // like Values, for values that may be lists or maps
	Notes  []string
	// Questions take the place of their keys. Load refuses the file until each is answered.
	Questions []Question
	// Awaits is the SQL of the answers that were chosen.
	Awaits []string
}

// questionTag is the value of a key that the user has to choose.
const questionTag = "!choose"

// Question is a key for which nothing supports a value. The key of an item is relative.
type Question struct {
	Key     string   `json:"key"`
	Text    string   `json:"text"`
	Answers []Answer `json:"answers"`
}

// Answer is a value that the key of a question can have.
type Answer struct {
	Value   any    `json:"value"`
	Meaning string `json:"meaning"`
	Deletes bool   `json:"deletes,omitempty"` // it needs poll.published: delete
	SQL     string `json:"sql,omitempty"`     // the table's owner has to run it first
}

// WithoutSQL returns the answer that leaves the table as it is, if the first answer changes the table.
func (q Question) WithoutSQL() (a Answer, offersSQL bool) {
	if len(q.Answers) == 0 || q.Answers[0].SQL == "" {
		return Answer{}, false
	}
	return q.Answers[len(q.Answers)-1], true
}

// Write writes the draft as YAML that Load can read. If all values are valid and there is no question, Load finds no problem.
func (d Draft) Write(w io.Writer) error {
	if len(d.Streams) == 0 {
		d.Streams = []DraftItem{{Values: map[string]string{"name": defaultStream}}}
	}

	// The file would list that table twice once the user removes the # signs.
	skipsDefault := slices.ContainsFunc(d.Skipped, func(item DraftItem) bool { return item.Values["table"] == defaultOutbox })
	if len(d.Outboxes)+len(d.Tables) == 0 && !skipsDefault {
		d.Outboxes = []DraftItem{{Values: map[string]string{"table": defaultOutbox}}}
	}

	p := &draftPage{types: keysByPath(), annotated: d.Annotated}
	if d.Annotated {
		p.WriteString(annotatedHead)
	} else {
		p.WriteString(shortHead)
	}
	for _, note := range d.Notes {
		p.comment("", "! "+note)
	}

	for top, keys := range groupsOf(Keys()) {
		p.heading = strings.TrimSuffix(top, "[]") + ":\n"
		switch top {
		case "streams[]":
			p.items(keys, live, d.Streams)
		case "outboxes[]":
			p.items(keys, live, d.Outboxes)
			p.items(keys, commentedOut, d.Skipped)
		case "tables[]":
			p.items(keys, live, d.Tables)
		default:
			p.keys(keys, live, DraftItem{Values: d.Values, Questions: d.Questions}, d.Annotated)
		}
	}

	_, err := io.WriteString(w, p.String())
	return err
}

// groupsOf yields each run of keys whose paths begin with the same name, such as "slot" or "outboxes[]".
func groupsOf(keys []Key) iter.Seq2[string, []Key] {
	return func(yield func(string, []Key) bool) {
		for len(keys) > 0 {
			top, _, _ := strings.Cut(keys[0].Path, ".")
			end := 1
			for end < len(keys) && strings.HasPrefix(keys[end].Path, top+".") {
				end++
			}
			if !yield(top, keys[:end]) {
				return
			}
			keys = keys[end:]
		}
	}
}

// The lines below a heading begin with one of these.
const (
	live         = "  "
	commentedOut = "  # "
)

const shortHead = `# Written by "tidegate init". docs/configuration.md explains every key, and so does the file of "tidegate init --annotated".
` + limitsHead

const annotatedHead = `# Written by "tidegate init". Commented-out keys show their defaults; docs/configuration.md explains every key.
# Each key is also an environment variable: TIDEGATE_SLOT_NAME sets slot.name. "tidegate config check" lists all problems.
` + limitsHead

const limitsHead = `# By default a new stream and the outbox keep every event. To limit both, set streams[].max_age and retention.keep: see docs/maintenance.md.
`

// draftPage is the file while it is being written.
type draftPage struct {
	strings.Builder
	types     map[string]Key // the keys with their types
	annotated bool
	heading   string // of the present group, until begin has written it
}

// begin writes the heading of the present group before its first line. A group without lines is left out.
func (p *draftPage) begin() {
	if p.heading != "" && p.annotated {
		p.WriteString("\n")
	}
	p.WriteString(p.heading)
	p.heading = ""
}

// comment writes text as comment lines of at most 110 bytes, but splits no word. Unprintable characters count as spaces, so that text from the
// database cannot end the comment.
func (p *draftPage) comment(indent, text string) {
	line := indent + "#"
	for word := range strings.FieldsFuncSeq(strings.ToValidUTF8(text, "?"), func(r rune) bool { return r == ' ' || !unicode.IsPrint(r) }) {
		if len(line)+1+len(word) > 110 && line != indent+"#" {
			p.WriteString(line + "\n")
			line = indent + "#"
		}
		line += " " + word
	}
	p.WriteString(line + "\n")
}

// sql writes a sentence with the statement's caution, and the statement on one line, from which it can be copied.
func (p *draftPage) sql(indent, sentence, statement string) {
	p.comment(indent, sentence+" (caution: "+sqlcaution.Of(statement)+"):")
	printable := pgquote.Printable(statement)
	if !utf8.ValidString(printable) || strings.ContainsFunc(printable, func(r rune) bool { return !unicode.IsPrint(r) }) {
		printable = pgquote.ASCII(statement) // YAML takes more characters than SQL for the end of a line
	}
	p.WriteString(indent + "#   " + printable + "\n")
}

// items writes the items of a list. indent is live or commentedOut. Only the first live item is annotated.
// A note that many items have stands above the first of them.
func (p *draftPage) items(keys []Key, indent string, items []DraftItem) {
	tablesOf := map[string][]string{}
	for _, item := range items {
		for _, note := range item.Notes {
			tablesOf[note] = append(tablesOf[note], item.Values["table"])
		}
	}

	for i, item := range items {
		first := i == 0 && indent == live
		p.begin()
		if !first {
			p.WriteString("\n")
		}
		for _, note := range item.Notes {
			if tables := tablesOf[note]; len(tables) < 3 {
				p.comment("  ", "! "+note)
			} else if tables[0] == item.Values["table"] {
				p.comment("  ", "! For "+new(units.Tables).Name(tables)+": "+note)
			}
		}
		for _, sql := range item.Awaits {
			p.sql("  ", "! Before the first start, run as the table's owner", sql)
		}
		p.keys(keys, indent, item, first && p.annotated)
		for _, q := range item.Questions {
			if !q.isInGroup() {
				p.question(indent+"  ", q)
			}
		}
	}
}

// isInGroup reports whether the question has to stand below a heading, as feature.table does. Other questions end their item.
func (q Question) isInGroup() bool { return strings.Contains(q.Key, ".") }

func (p *draftPage) question(indent string, q Question) {
	p.comment(indent, "? "+q.Text+" Delete the next line, and remove the # before one answer.")
	fmt.Fprintf(p, "%s%s: %s\n", indent, lastName(q.Key), questionTag)
	for _, a := range q.Answers {
		if a.Deletes {
			a.Meaning += "; with polling, also add the line poll: {published: delete} at the end of the file"
		}
		if a.SQL == "" {
			p.comment(indent, "- "+a.Meaning+":")
		} else {
			p.sql(indent, "- "+a.Meaning+". As the table's owner, first run", a.SQL)
		}
		fmt.Fprintf(p, "%s#%s: %s\n", indent, lastName(q.Key), InlineYAML(a.Value))
	}
}

// keys writes the keys of a group or of an item. all adds the keys without a value, and explains every key.
// It relies on the order of Keys: those of an inner group are adjacent, and the first key of an item, which gets the dash, must have a value.
func (p *draftPage) keys(keys []Key, indent string, item DraftItem, all bool) {
	group := ""
	for i, k := range keys {
		_, path, _ := strings.Cut(k.Path, ".")
		q, asked := item.question(k)
		if asked && !q.isInGroup() {
			continue
		}
		value, given := p.value(k, item)
		shown := given || all || asked || k.Path == "nats.url" // nearly every user has to set it
		file := item.Values[k.Path+fileSuffix]
		if !shown && file == "" {
			continue
		}

		p.begin()
		at := indent
		if inner, _, isInner := strings.Cut(path, "."); isInner {
			if inner != group {
				group = inner
				fmt.Fprintf(p, "%s%s:\n", indent, group)
			}
			at += "  "
		}
		if all {
			p.comment(at, draftDoc(k))
		}
		if asked {
			p.question(at, q)
			continue
		}

		switch {
		case k.isInList() && i == 0:
			at += "- "
			indent += "  " // the other keys of the item are below the first, not below the dash
		case !given:
			at += "#"
		}
		if shown {
			fmt.Fprintf(p, "%s%s: %s\n", at, lastName(k.Path), value)
		}
		if k.Secret && file != "" {
			fmt.Fprintf(p, "%s%s: %s\n", indent, lastName(k.Path)+fileSuffix, InlineYAML(file))
		}
	}
}

// question returns the question that takes the place of a key, or of its group.
func (item DraftItem) question(k Key) (q Question, asked bool) {
	path := k.Path
	if k.isInList() {
		_, path, _ = strings.Cut(path, ".")
	}
	for _, q := range item.Questions {
		if strings.HasPrefix(path+".", q.Key+".") {
			return q, true
		}
	}
	return Question{}, false
}

// value returns the item's value of a key as YAML, or else the key's default.
func (p *draftPage) value(k Key, item DraftItem) (text string, given bool) {
	_, path, _ := strings.Cut(k.Path, ".")
	if template, isText := item.Nested[path].(string); isText && path == "subject" {
		return fmt.Sprintf("%q", template), true // if the user removes its prefix, YAML must not read the brace as a map
	}
	if nested, isNested := item.Nested[path]; isNested {
		return InlineYAML(nested), true
	}

	if !k.isInList() { // only the keys of an item are relative
		path = k.Path
	}
	text, given = item.Values[path]
	if !given {
		text = k.Default
	}
	return p.scalar(k, text), given
}

// draftDoc returns the documentation of a key on one line.
func draftDoc(k Key) string {
	doc := k.Doc
	if len(k.Values) > 0 && k.Values[0] != "" && !strings.Contains(doc, "`"+k.Values[0]+"`") {
		doc += " One of " + strings.Join(k.Values, ", ") + "."
	}
	if k.Secret {
		doc += " Or set " + lastName(k.Path) + fileSuffix + " to a file that contains it."
	}
	return doc
}

// scalar returns a value as YAML that is read back as the key's type.
func (p *draftPage) scalar(k Key, value string) string {
	kind := p.types[k.Path].field.Kind()
	isOneItem := kind == reflect.Slice && !strings.HasPrefix(value, "[")
	if kind == reflect.String || isOneItem || value == "" {
		return InlineYAML(value) // with quotes where it needs them
	}
	return value
}

// InlineYAML returns a string, or lists, maps and structs of strings, as one line of YAML.
func InlineYAML(value any) string {
	var node yaml.Node
	if err := node.Encode(value); err != nil {
		panic(err) // strings can always be encoded
	}
	inline(&node)
	text, err := yaml.Marshal(&node)
	if err != nil {
		panic(err)
	}
	return strings.TrimSuffix(string(text), "\n")
}

func inline(n *yaml.Node) {
	if n.Kind != yaml.ScalarNode {
		n.Style = yaml.FlowStyle
	} else if strings.ContainsFunc(n.Value, func(r rune) bool { return !unicode.IsPrint(r) }) {
		n.Style = yaml.DoubleQuotedStyle
	}
	for _, inner := range n.Content {
		inline(inner)
	}
}
