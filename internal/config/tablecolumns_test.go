package config_test

import (
	"bytes"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/tidegate-cdc/tidegate/internal/config"
)

func loadPiers(members string) (*config.Config, *config.Origins, error) {
	return config.Load(config.Options{Text: "postgres: {url: postgres://localhost/app}\ntables: [{table: public.piers, " + members + "}]"})
}

func TestPublishedNamesAreChecked(t *testing.T) {
	for members, want := range map[string]string{
		"columns: [{a: b}, {b: a}, {c: c}]":       "",
		"columns: {a: b}":                         "",
		"columns: [a, {a: b}]":                    "columns a and b are both published as a",
		"columns: [{a: b}, {a: c}]":               "columns b and c are both published as a",
		"columns: [{id: b}], key: id":             "columns id and b are both published as id",
		"columns: [{geom: b}], geometry: geom":    "columns b and geom are both published as geom",
		"columns: [b, {a: b}]":                    "names a column twice",
		"columns: [{a: b, c: d}]":                 "exactly one name",
		"columns: [{}]":                           "exactly one name",
		"columns: [{a}]":                          "neither a column nor a name with its column",
		"columns: [{a: [b]}]":                     "neither a column nor a name with its column",
		"columns: [{1: b}]":                       "",
		"columns: [{'': b}]":                      "published name that is empty",
		"columns: [{a: ''}]":                      "column name that is empty",
		"columns: [], key: [{tenant: tenant_id}]": "tables[0].key",
	} {
		if _, _, err := loadPiers(members); (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %q", members, err, want)
		}
	}
}

func TestPublishedNamesArePrinted(t *testing.T) {
	cfg, origins, err := loadPiers("columns: [name, {owner: owner_name}]")
	if err != nil {
		t.Fatal(err)
	}
	if piers := cfg.Tables[0]; !slices.Equal(piers.Columns, []string{"name", "owner_name"}) || piers.PublishedName("owner_name") != "owner" {
		t.Errorf("got %+v", piers)
	}
	var yaml, json bytes.Buffer
	if err := config.WriteYAML(&yaml, cfg, origins); err != nil {
		t.Fatal(err)
	}
	if again, _, err := config.Load(config.Options{Text: yaml.String()}); err != nil || !reflect.DeepEqual(again.Tables, cfg.Tables) {
		t.Errorf("does not load as the same: %v\n%s", err, &yaml)
	}
	err = config.WriteJSON(&json, cfg, origins)
	if err != nil || !strings.Contains(strings.Join(strings.Fields(json.String()), ""), `"columns":["name",{"owner":"owner_name"}]`) {
		t.Errorf("%v\n%s", err, &json)
	}
}

func TestSubjectOfATableNamesOnlyColumnsOfItsKey(t *testing.T) {
	for members, want := range map[string]string{
		"columns: [], subject: 'a.{column:tenant}'":                           "",
		"columns: [{tenant: org}], key: [org, id], subject: 'a.{column:org}'": "",
		"columns: [{tenant: org}], key: org, subject: 'a.{column:tenant}'":    "write {column:org}",
		"columns: [tenant], key: id, subject: 'a.{column:tenant}'":            "set tables[].key to [tenant, id]",
		"columns: [], subject: 'a.{column:tenant...}'":                        "always one token",
		"columns: [], subject: 'a{column:tenant}.b'":                          "cannot be in the first token",
	} {
		if _, _, err := loadPiers(members); (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %q", members, err, want)
		}
	}
}
