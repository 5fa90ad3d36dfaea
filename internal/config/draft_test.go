package config_test

import (
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"strings"
	"testing"

	"github.com/tidegate-cdc/tidegate/internal/config"
)

// draft returns the text of a draft.
func draft(t *testing.T, d config.Draft) string {
	t.Helper()
	var text strings.Builder
	if err := d.Write(&text); err != nil {
		t.Fatal(err)
	}
	return text.String()
}

func loadText(t *testing.T, text string) *config.Config {
	t.Helper()
	file := filepath.Join(t.TempDir(), "tidegate.yaml")
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	c, _, err := config.Load(config.Options{File: file, Environ: []string{}})
	if err != nil {
		t.Fatalf("%v\n%s", err, text)
	}
	return c
}

// commented matches a key that a draft contains as a comment: there is no space between # and its name.
var commented = regexp.MustCompile(`(?m)^( *)#([a-z0-9_]+: )`)

// forOneKind matches the keys that the default outbox, of kind event, must not have.
var forOneKind = regexp.MustCompile(`(?m)^ *#(geometry|h3_resolution|h3_point|collection|assume_srid|version|id|table|feature_id|feature_version|routing_key|previous_routing_key|schema_version|zooms|max): .*\n`)

func TestDraftExplainsEveryKeyAndKeepsTheDefaults(t *testing.T) {
	url := map[string]string{"postgres.url": "postgres://tidegate@localhost:5432/app"}
	text := draft(t, config.Draft{Values: url, Annotated: true})
	withTable := draft(t, config.Draft{Values: url, Annotated: true, Tables: []config.DraftItem{{Values: map[string]string{"table": "public.piers"}}}})
	for _, k := range config.Keys() {
		text := text
		if strings.HasPrefix(k.Path, "tables[]") {
			text = withTable
		}
		name := k.Path[strings.LastIndexByte(k.Path, '.')+1:]
		if !regexp.MustCompile(`(?m)^[ #-]*` + name + `: `).MatchString(text) {
			t.Errorf("%s is not in the draft", k.Path)
		}
		if words := strings.Join(strings.Fields(strings.NewReplacer("\n", " ", "#", "").Replace(text)), " "); !strings.Contains(words, strings.Join(strings.Fields(k.Doc), " ")) {
			t.Errorf("%s is not explained as in the documentation", k.Path)
		}
	}
	drafted := loadText(t, text)
	defaults := loadText(t, "postgres: {url: 'postgres://tidegate@localhost:5432/app'}")
	if !reflect.DeepEqual(drafted, defaults) {
		t.Errorf("the draft is %+v, the defaults are %+v", drafted, defaults)
	}
	uncommented := commented.ReplaceAllString(forOneKind.ReplaceAllString(text, ""), "$1$2")
	uncommented = regexp.MustCompile(`(?m)^ +(columns|feature|tiles):\n(?:      .*\n)*`).ReplaceAllString(uncommented, "")
	uncommented = regexp.MustCompile(`(?m)^.*(stream|subject|name): ""\n`).ReplaceAllString(uncommented, "")
	if got := loadText(t, uncommented); !reflect.DeepEqual(got, defaults) {
		t.Errorf("with every key uncommented, the draft is %+v, the defaults are %+v", got, defaults)
	}
}

func TestShortDraftHasOnlyItsValuesAndTheSameMeaning(t *testing.T) {
	secret := filepath.Join(t.TempDir(), "password")
	if err := os.WriteFile(secret, []byte("secret"), 0o600); err != nil {
		t.Fatal(err)
	}
	d := config.Draft{Values: map[string]string{"postgres.url": "postgres://tidegate@localhost:5432/app", "postgres.password_file": secret}}
	short := draft(t, d)
	d.Annotated = true
	a, b := loadText(t, short), loadText(t, draft(t, d))
	if lines := strings.Count(short, "\n"); lines > 12 || !reflect.DeepEqual(a.Outboxes, b.Outboxes) || !reflect.DeepEqual(a.Postgres, b.Postgres) {
		t.Errorf("it has %d lines, or another meaning than the annotated one:\n%s", lines, short)
	}
}

func TestDraftLoadsWithTheValuesItWasGiven(t *testing.T) {
	c := loadText(t, draft(t, config.Draft{
		Values:  map[string]string{"postgres.url": "postgres://u@h/app?sslmode=require", "source.name": "no"},
		Streams: []config.DraftItem{{Values: map[string]string{"name": "OUTBOX"}}},
		Outboxes: []config.DraftItem{
			{Values: map[string]string{"table": "shop.Outbox: events", "columns.aggregate_type": "true", "order_by": "123"}, Notes: []string{"a note"}},
			{Values: map[string]string{"table": "geo.parcel_events", "kind": "feature", "feature.table": "geo.parcels", "feature.assume_srid": "25832", "columns.id": "#id"}},
		},
		Notes: []string{strings.Repeat("a long note ", 20)},
	}))
	a, b := c.Outboxes[0], c.Outboxes[1]
	if c.Source.Name != "no" || a.Table != "shop.Outbox: events" || a.Columns.AggregateType != "true" || a.OrderBy[0] != "123" || a.Columns.Payload != "payload" {
		t.Errorf("the first outbox is %+v of source %q", a, c.Source.Name)
	}
	if b.Kind != "feature" || b.Feature.Table != "geo.parcels" || b.Feature.AssumeSRID != 25832 || b.Columns.ID != "#id" {
		t.Errorf("the second outbox is %+v", b)
	}
}

func TestSkippedDefaultOutboxLoadsWithAndWithoutItsCommentSigns(t *testing.T) {
	draft := config.Draft{
		Values:  map[string]string{"source.name": "app"},
		Skipped: []config.DraftItem{{Values: map[string]string{"table": "public.outbox"}}},
	}
	var text strings.Builder
	if err := draft.Write(&text); err != nil {
		t.Fatal(err)
	}

	mustLoad(t, text.String())
	mustLoad(t, strings.Replace(text.String(), "# - table", "- table", 1))
}
