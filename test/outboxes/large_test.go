package outboxes_test

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

// unlisted are the frameworks that init recognizes, and that have no row in the page's table.
var unlisted = []shape{
	{file: "axon", name: "Axon", table: "domain_event_entry", ids: serials},
	{file: "django-outbox-pattern", name: "django-outbox-pattern", table: "published", ids: serials},
	{file: "eshop", name: "eShop", table: `"IntegrationEventLog"`, ids: serials},
}

// TestLargeTablesAreVerifiedOrPolledAsThePageSays follows init and doctor for each table, after it has grown beyond 16 MiB.
func TestLargeTablesAreVerifiedOrPolledAsThePageSays(t *testing.T) {
	for _, sh := range slices.Concat(shapes, unlisted) {
		t.Run(sh.file, func(t *testing.T) {
			if sh.file != "article-outbox" && sh.file != "cap" {
				testkit.Long(t)
			}
			t.Parallel()
			s := newSystem(t, sh.file)
			s.inflate(sh.table)
			verdict := s.verifyLarge(sh)
			t.Log(verdict)
			said := regexp.MustCompile(fmt.Sprintf(`(?m)^\| %[1]s \|.*\| %[2]s \|$|^- .*%[1]s.* verified %[2]s`, regexp.QuoteMeta(sh.name), verdict))
			if sh.name != "" && !said.MatchString(read(t, page)) {
				t.Errorf("%s does not say that %s is verified %s", page, sh.name, verdict)
			}
		})
	}
}

// verifyLarge returns what it takes until all new rows are verified, in the words of the page.
func (s *system) verifyLarge(sh shape) (verdict string) {
	s.Helper()
	s.command("init", "--url", s.url, "--role", s.role.Name, "--nats-url", s.nats.URL(), "--outbox", sh.table, "-o", s.file)
	s.accept()
	if strings.Contains(read(s.T, s.file), "kind: poll") {
		return "polled"
	}
	s.grant()
	verdict = "without a change"
	if f := s.allows(); !strings.Contains(f.Seen, "verification: of all new rows") {
		verdict = "with a schema change"
		s.cure(f)
	}
	s.env["TIDEGATE_SLOT_SNAPSHOT"] = "skip"
	bridge := s.runVerifying()
	testkit.Exec(s, s.url, later.Replace(s.insert))
	testkit.Eventually(s, patience, func() bool { return s.evidence(bridge).Rows == sh.published() }, "the new rows are verified")
	return verdict
}
