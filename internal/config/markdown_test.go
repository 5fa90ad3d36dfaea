package config

//go:generate go test . -run TestDocumentationIsFresh -update

import (
	"fmt"
	"reflect"
	"strings"
	"time"
)

// Markdown returns the documentation page of all keys.
func Markdown() string {
	var b strings.Builder
	b.WriteString(docsHead)
	group, types := "", keysByPath()
	for _, k := range Keys() {
		if g := docsGroup(k.Path); g != group {
			group = g
			fmt.Fprintf(&b, "\n## %s\n\n| Key | Default | Form | Meaning |\n|---|---|---|---|\n", groupTitle(g))
		}
		fmt.Fprintf(&b, "| `%s` | %s | %s | %s |\n", k.Path, docsDefault(k), docsForm(k, types[k.Path].field), docsMeaning(k))
	}
	return b.String()
}

const docsHead = `<!-- Generated from internal/config/keys.go by "go generate ./internal/config": do not edit. -->

# Configuration

` + "`tidegate init`" + ` writes a short configuration file. With ` + "`--annotated`" + ` it explains every key. You need only the keys whose defaults do not fit:

` + "```yaml" + `
postgres:
  url: postgres://tidegate@db.example:5432/app?sslmode=verify-full
  # the password: PGPASSFILE, PGPASSWORD or postgres.url_file
slot: {name: tidegate, snapshot: publish}
streams:
  - {name: OUTBOX, replicas: 3}
outboxes:
  - table: public.outbox
    stream: OUTBOX
  - table: public.feature_outbox
    kind: feature
    stream: OUTBOX
    feature: {table: public.features}
nats:
  url: nats://nats.example:4222
  creds_file: /etc/tidegate/nats.creds
` + "```" + `

The file is the one that ` + "`--config`" + ` or ` + "`TIDEGATE_CONFIG`" + ` names, or else ` + "`tidegate.yaml`" + ` if it exists. Flags override environment
variables, which override the file, which overrides the defaults. ` + "`tidegate config show`" + ` prints each value with its origin,
and ` + "`tidegate config check`" + ` lists all problems.

- **Environment.** Every key is also a variable: ` + "`TIDEGATE_`" + ` and the path in upper case with ` + "`_`" + ` for each dot, such as
  ` + "`TIDEGATE_SLOT_NAME`" + `. The lists are given as JSON in ` + "`TIDEGATE_STREAMS`, `TIDEGATE_OUTBOXES` and `TIDEGATE_TABLES`" + `, and replace those in the file. An empty
  variable counts as not set; an unknown one is an error. The variables that Kubernetes sets for a service named ` + "`tidegate`" + ` are ignored.
- **Secrets.** A key marked *secret* can also be given as a file: ` + "`postgres.url_file`, `TIDEGATE_NATS_PASSWORD_FILE`" + `. Line breaks at
  the end of the file are ignored. Secrets are never printed.
- **Forms.** Durations: ` + "`500ms`, `10s`, `12h`, `7d`, `1 day`" + `. Sizes: ` + "`512KiB`, `64Mi`, `1.5GiB`" + `. Percent: ` + "`50%`" + `. Numbers: ` + "`[12, 14]`" + `.
- **Pasted values.** URLs of JDBC, SQLAlchemy and Prisma are converted, without their pool and schema settings. ` + "`Host=…;Password=…`" + ` is
  refused. ` + "`${NAME}`" + ` is not expanded, and ` + "`0100`" + ` is 100; both get a warning. So do curly quotes in a value, and a comma in a list
  without brackets: ` + "`queue: orders, billing` is one value, and `queue: [orders, billing]`" + ` is two. Every command that reads the configuration
  shows these warnings.
- **Encoding.** The file is UTF-8, or UTF-16 with a byte order mark. In a list of names, numbers and dates are taken as they are written.
- **Limits.** A configuration, secret, key or certificate file: 1 MiB. YAML: 100,000 keys and values, 10,000 items in a list, 100 keys in a
  group, 32 levels, 4 MiB of text. What an alias repeats counts each time. Streams, outboxes and tables: 10,000 together.
- **Lists.** ` + "`[]`" + ` stands for a list item. Without ` + "`streams`" + ` there is one stream, ` + "`OUTBOX`" + `; without ` + "`outboxes` and `tables`" + ` there is one
  outbox, ` + "`public.outbox`" + ` of kind event.
- **Columns.** ` + "`outboxes[].columns`" + ` needs only the columns whose names differ from the defaults. ` + "`\"\"`" + ` unmaps a column.
  Only ` + "`id`" + ` and ` + "`payload`" + ` are required: name both if the table lacks the others. If it seems to have lost a column with a default name,
  that is an error until you unmap it.
- **Fields.** A column's name, ` + "`{value: order}`" + `, or ` + "`{column: body, path: order.id}`" + ` for JSON in json, jsonb, text or bytea. A path can
  have indexes and quoted names: ` + "`'items[0].\"app.id\"'`" + `. A string gives its text, also as the payload; other members give their JSON
  unchanged. ` + "`before: \"-\"`" + ` or ` + "`after: \"-\"`" + ` cuts at the first separator. ` + "`default: x`" + ` replaces NULL or a missing value.
  ` + "`payload: {columns: [a, b]}`" + ` is a JSON object of these columns.

## In an editor

[tidegate.schema.json](tidegate.schema.json) is a JSON Schema of the file. With it, an editor completes keys and values, shows their meaning, and
marks a misspelt key. Copy it next to ` + "`tidegate.yaml`" + `. Then add this first line, for editors that use the YAML language server,
such as VS Code with Red Hat's YAML extension:

` + "```" + `
# yaml-language-server: $schema=./tidegate.schema.json
` + "```" + `

The archive of a release has its schema in ` + "`share/tidegate`" + `, and the packages install it in ` + "`/usr/share/tidegate`" + `.
The schema checks names and forms. Only ` + "`tidegate config check`" + ` checks required keys, ranges, and how the keys fit together.
`

func docsGroup(path string) string {
	if strings.HasPrefix(path, "outboxes[].") && strings.Count(path, ".") == 2 {
		return path[:strings.LastIndex(path, ".")]
	}
	group, _, _ := strings.Cut(path, ".")
	return group
}

func groupTitle(group string) string { return strings.ReplaceAll(group, "[]", "") }

func docsDefault(k Key) string {
	if k.Default == "" {
		return ""
	}
	return "`" + k.Default + "`"
}

func docsForm(k Key, t reflect.Type) string {
	form := typeName(t)
	if k.isField() && !k.isWholeColumn() {
		form = "field"
	}
	if len(k.Values) > 0 {
		form = "`" + strings.Join(k.Values, "`, `") + "`"
		form = strings.ReplaceAll(form, "``", "empty")
	}
	if k.Secret {
		form += ", *secret*"
	}
	return form
}

func docsMeaning(k Key) string {
	doc := strings.ReplaceAll(k.Doc, "|", `\|`)
	if k.Flag != "" {
		doc += " Flag `--" + k.Flag + "`."
	}
	return doc
}

// typeName returns how the page describes the form of a value.
func typeName(t reflect.Type) string {
	if t.Kind() == reflect.Map {
		return "map"
	}
	switch reflect.Zero(t).Interface().(type) {
	case string:
		return "text"
	case bool:
		return "true or false"
	case time.Duration:
		return "duration"
	case int64:
		return "size"
	case float64:
		return "percent"
	case []int:
		return "numbers"
	case []string:
		return "text or list"
	default:
		return "number"
	}
}
