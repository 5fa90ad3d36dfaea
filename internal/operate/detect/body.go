package detect

import (
	"regexp"
	"slices"
)

// bodyName matches the folded names of columns without which a consumer cannot decode the body.
var bodyName = regexp.MustCompile(`^(payload|body|content|data|message|event|value|avro|proto)?(` +
	`schema(registry)?(version|id|name|ur[il]|ref|subject|fingerprint|hash)?|` +
	`(encoding|format|seriali[sz](er|ation)|serde|codec|compression|encryption)(type|format|name|id|version|algorithm|keyid)?|` +
	`charset|(ser)?manifest|serid|(is)?(compressed|encrypted))$|` +
	`^(payload|body|content|data|message|event|type|eventtype|spec|contract)(version|revision)$|^(payload|body|data)(type|class)$|^dataschema$`)

// body decides what is published as the body, and names its content type.
func (g *guess) body() {
	joinStates(&g.Find, g.t, g.payload)
	if c := g.t.named("contenttype datacontenttype mimetype", (*column).isText); c != nil {
		g.extra["Content-Type"] = c.Name
	}
	if g.Keys["columns.payload"] == nil {
		g.inside()
	}

	chosen, _ := g.Keys["columns.payload"].(field)
	if !g.payload.isJSON() && chosen.Path == "" {
		g.nameFormat()
	}
}

// joinStates is for a table that has the states before and after a change in place of a payload. The body gets both.
func joinStates(f *Find, r *relation, payload *column) {
	before := r.named("databefore payloadbefore before olddata", (*column).isDocument)
	after := r.named("dataafter payloadafter after newdata", (*column).isDocument)
	if before == nil || after == nil {
		return
	}
	if payload == before || payload == after {
		f.propose("columns.payload", field{Columns: []string{before.Name, after.Name}})
	}
}

// nameFormat is for a payload of text or bytes, whose format only the rows show.
// It sets Content-Type to JSON, or notes that the format is unknown, unless that header is mapped already.
func (g *guess) nameFormat() {
	values := g.sample(g.payload, documentRows)
	for _, v := range values {
		if format := privateFormat(v); format != "" {
			g.note("Column " + g.payload.Name + " contains " + format + ". tidegate cannot decode them, and publishes such bodies unchanged.")
			break
		}
	}
	if g.extra["Content-Type"] != nil {
		return
	}

	unseenBytes := len(values) == 0 && !g.payload.isText() // a text is taken for JSON even without rows
	if unseenBytes || !most(values, isJSON) {
		g.note("The format of " + g.payload.Name + " is unknown. To name it, set headers: {Content-Type: {value: TYPE}}.")
		return
	}
	g.extra["Content-Type"] = field{Value: "application/json"}
}

// bodyHeaders makes headers of the columns that a consumer needs to decode the body, such as schema_id.
func (g *guess) bodyHeaders() {
	parts := []*column{g.id, g.payload, g.eventType, g.aggregateType, g.aggregateID, g.version}
	for _, c := range g.t.columns {
		describesBody := c.matches(bodyName) && (c.isKey() || c.isBool())
		if !describesBody || c.Generated || slices.Contains(parts, c) {
			continue
		}

		switch {
		case c.folded == "contentencoding":
			g.extra["Content-Encoding"] = c.Name
		case isHeaderName(c.Name):
			g.extra[c.Name] = c.Name
		case isHeaderName(c.folded): // the name has a space
			g.extra[c.folded] = c.Name
		}
	}
}

// wholeRow is for a table without a payload. It makes the body from the columns, except sensitive and generated ones, and those that a relay changes.
// g.payload becomes a stand-in without a name, which is no column of the table.
func (g *guess) wholeRow() {
	var names []string
	for _, c := range g.t.columns {
		changes := g.mark.has(c) || isAmong(c.Name, attemptNames)
		switch {
		case isSecret(g.Table, c.Name, c.TypeOID):
			g.note("Column " + c.Name + " is left out of the body, because it looks like a secret.")
		case c.Generated || changes:
		case mayBeSensitive(g.Table, c.Name, c.TypeOID):
			g.note("Column " + c.Name + " is left out of the body until you add it to columns.payload, because it may hold secrets or personal data.")
		default:
			names = append(names, c.Name)
		}
	}

	g.payload = &column{Type: "json"}
	g.Keys["columns.payload"] = field{Columns: names}
	g.note("No column was recognized as the payload, so the body is a JSON object of the row's columns.")
}
