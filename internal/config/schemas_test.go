package config_test

import (
	"slices"
	"testing"

	"github.com/tidegate-cdc/tidegate/internal/config"
)

func TestAnAddressNamesItsSchemas(t *testing.T) {
	const url = "postgres://me@localhost/app?"
	for conn, want := range map[string][]string{
		url + "sslmode=disable":                                 nil,
		url + "schema=":                                         nil,
		url + "search_path=%22%22":                              nil,
		url + "application_name=schema":                         nil,
		url + "schema=Staging":                                  {"Staging"},
		url + "schema=a%2Cb&search_path=c":                      {"a,b"},
		`DATABASE_URL="` + url + `schema=a"`:                    {"a"},
		"jdbc:postgresql://localhost/app?currentSchema=A,+b":    {"a", "b"},
		url + "search_path=%22$user%22,%20%22A,%22%22b%22,C":    {"$user", `A,"b`, "c"},
		url + "options=-c%20search_path%3Da,b":                  {"a", "b"},
		url + "options=-csearch_path%3Da%20--search-path%3Db":   {"b"},
		url + "options=-csearch_path%3Da&search_path=b":         {"b"},
		url + "options=-c%20work_mem%3D1MB":                     nil,
		`host=localhost search_path='a, "B c"'`:                 {"a", "B c"},
		`host=localhost options='-c SEARCH_PATH=a,\\ b -c x=y'`: {"a", "b"},
	} {
		if got := config.NamedSchemas(conn); !slices.Equal(got, want) {
			t.Errorf("%s names %q, want %q", conn, got, want)
		}
	}
}
