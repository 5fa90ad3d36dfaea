package grants_test

import (
	"fmt"
	"regexp"
	"strings"
	"testing"

	"github.com/tidegate-cdc/tidegate/internal/operate/grants"
)

const (
	maintainedFeatures = "retention: {keep: 192h}\noutboxes:\n- {table: public.outbox, kind: feature, feature: {table: geo.places}"
	allWithSlot        = "tables: [{table: public.piers, columns: [name]}]\n" + maintainedFeatures + ", geometry: wal}"
	allWithPolling     = "source: {kind: poll}\n" + maintainedFeatures + "}"
)

func TestOneOutboxTakesAtMost25PlainLines(t *testing.T) {
	password := grants.NewPassword()
	unwanted := regexp.MustCompile(`(?m)^(DO|\\|ALTER)|PASSWORD|^[^-].*tidegate_features|^CREATE PUBLICATION.*piers|` + password)
	for _, text := range []string{allWithSlot, allWithPolling} {
		c := load(t, "postgres: {url: 'postgres://tidegate@localhost/app', password: "+password+"}\n"+text)
		for _, provider := range append(grants.Providers(), "") {
			if _, slots := grants.Title(provider); !slots && provider != "" && !c.Polls() {
				continue
			}
			sql, err := grants.Plain(c, grants.SQLOptions{Provider: provider})
			if err != nil || strings.Count(sql, "\n") > 25 || unwanted.MatchString(sql) {
				t.Errorf("%s: %v\n%s", provider, err, sql)
			}
		}
	}
}

func TestFirstScreenNamesEveryEffect(t *testing.T) {
	inBoth := []string{"LOGIN", "tidegate_maintain", "CONNECT", "USAGE", "SELECT, DELETE", "public.outbox"}
	for _, c := range []struct {
		config, further string
		both, script    []string
	}{
		{allWithSlot, "", []string{"REPLICATION", "insert", "tidegate_tables"}, []string{"tidegate_features", "REPLICA IDENTITY FULL", "ACCESS EXCLUSIVE"}},
		{allWithPolling, ", published: {column: m%[1]d}", []string{"UPDATE", "geo.places"}, []string{"index", "SHARE lock", "spatial_ref_sys"}},
	} {
		for _, more := range []int{0, 200} {
			text := c.config
			for i := range more {
				text += fmt.Sprintf("\n- {table: t%d.outbox, subject: t%[1]d.x"+c.further+"}", i)
			}
			cfg := load(t, text)
			plain, err := grants.Plain(cfg, grants.SQLOptions{})
			if err != nil {
				t.Fatal(err)
			}
			checkFirstScreen(t, plain, inBoth, c.both)
			checkFirstScreen(t, script(t, cfg, grants.SQLOptions{}), inBoth, c.both, c.script)
		}
	}
}

// checkFirstScreen looks for words in the first 24 lines, up to one that is too long to take in.
func checkFirstScreen(t *testing.T, sql string, words ...[]string) {
	t.Helper()
	lines := strings.SplitAfter(regexp.MustCompile(`^(.{0,200}\n)*`).FindString(sql), "\n")
	screen := strings.ReplaceAll(strings.Join(lines[:min(24, len(lines))], ""), `"`, "")
	for _, list := range words {
		for _, word := range list {
			if !strings.Contains(screen, word) {
				t.Errorf("no %s in:\n%s", word, screen)
			}
		}
	}
}
