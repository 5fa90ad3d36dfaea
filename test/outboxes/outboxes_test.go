package outboxes_test

import (
	"fmt"
	"maps"
	"os"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

// rowsInFile is the number of rows that each file in testdata inserts.
const rowsInFile = 3

// later turns a file's rows, and what is expected of them, into rows of the next day with other keys.
var later = strings.NewReplacer(
	"2026-01-15", "2026-01-16", "17684712", "17685576",
	"-00000000000", "-10000000000", "-4000-8000-", "-4000-9000-", "200000000000000000", "300000000000000000", "0000019bc1", "0000019bc2", "cmkf", "cmkg",
	"  (1, 'c1f0", "  (4, 'c1f0", "  (2, '7a2b", "  (5, '7a2b", "  (3, '3e5d", "  (6, '3e5d", // Marten's seq_id
)

// published returns how many of the file's rows are published.
func (sh shape) published() int { return strings.Count(sh.ids, "|") + 1 }

// value returns what is expected of message i. The messages of the file's rows come first, then those of the later rows.
func (sh shape) value(expectation string, i int) string {
	values := strings.Split(expectation, "|")
	if i < sh.published() {
		return values[i%len(values)]
	}
	return later.Replace(values[i%len(values)])
}

func (sh shape) id(i int) string {
	if strings.HasPrefix(serials, sh.ids) {
		return strconv.Itoa(i/sh.published()*rowsInFile + i%sh.published() + 1)
	}
	return sh.value(sh.ids, i)
}

// check compares the messages from number first on with the expectations, and checks the order of each aggregate.
func (sh shape) check(t *testing.T, got map[string]*jetstream.RawStreamMsg, first int) {
	t.Helper()
	headers := map[string]string{"Tidegate-Aggregate-Id": sh.keys}
	maps.Copy(headers, sh.headers)
	last := map[string]uint64{}
	for i := first; i < 2*sh.published(); i++ {
		id, key := sh.id(i), sh.value(sh.keys, i)
		m := got[id]
		if m == nil {
			t.Errorf("row %s has no message", id)
			continue
		}
		if want := sh.value(sh.subjects, i); m.Subject != want {
			t.Errorf("row %s: subject %s, want %s", id, m.Subject, want)
		}
		if want, goesOn := strings.CutSuffix(sh.value(sh.bodies, i), "…"); !strings.HasPrefix(string(m.Data), want) || !goesOn && len(m.Data) > len(want) {
			t.Errorf("row %s: body %#q, want %#q", id, m.Data, want)
		}
		for name, values := range headers {
			if have, want := m.Header[name], sh.value(values, i); strings.Join(have, ",") != want || want == "" && have != nil {
				t.Errorf("row %s: header %s is %q, want %q", id, name, have, want)
			}
		}
		if m.Sequence < last[key] {
			t.Errorf("row %s is stored before an earlier row of aggregate %s", id, key)
		}
		last[key] = m.Sequence
	}
}

// finishedRows returns how many of the file's and the later rows are marked or deleted.
func (s *system) finishedRows(sh shape) int {
	if sh.finished == "" || sh.finished == deleted {
		return 2*rowsInFile - s.count(sh.table, "true")
	}
	return s.count(sh.table, sh.finished)
}

func TestTablesArePublishedUnalteredWithTheConfigurationOfInit(t *testing.T) {
	for _, sh := range shapes {
		for _, kind := range []string{"wal", "poll"} {
			if kind == "poll" && sh.finished == "" {
				continue
			}
			t.Run(sh.file+"/"+kind, func(t *testing.T) {
				if kind != sh.quick {
					testkit.Long(t)
				}
				t.Parallel()
				publishShape(newSystem(t, sh.file), sh, kind)
			})
		}
	}
}

func publishShape(s *system, sh shape, kind string) {
	before, all := s.definition(sh.table), 2*sh.published()
	if out := s.draft(kind); !strings.Contains(out, sh.told) || !strings.Contains(out, sh.value(sh.subjects, sh.published()-1)) {
		s.Errorf("init does not print %q and the subject of the newest row:\n%s", sh.told, out)
	}
	s.checkPage(sh)
	bridge := s.start()
	await := func(n int) {
		if kind == "poll" && sh.release != "" {
			s.messages(n - 1)
			testkit.Exec(s, s.url, sh.release)
		}
		s.messages(n)
	}
	await(sh.published())
	testkit.Exec(s, s.url, later.Replace(s.insert))
	await(all)
	finished := 0
	if kind == "poll" {
		finished = all
	}
	testkit.Eventually(s, patience, func() bool { return s.finishedRows(sh) >= finished }, "the rows are marked or deleted")
	if kind == "poll" && sh.finished == deleted {
		if code, out := testkit.Binary(s).Run(s, patience, s.call("verify")); code != 2 || !strings.Contains(out, "nothing to compare") {
			s.Errorf("verify ended with %d:\n%s", code, out)
		}
	} else {
		s.verify(all)
	}
	s.stop(bridge)

	sh.check(s.T, s.messages(all), 0)
	if got := s.finishedRows(sh); got != finished {
		s.Errorf("%d rows are marked or deleted, want %d", got, finished)
	}
	if after := s.definition(sh.table); after != before {
		s.Errorf("the table was altered from %s to %s", before, after)
	}
}

// TestTakingOverPublishesNoRowThatTheFrameworkHasMarked follows the section "Take over" of docs/your-outbox.md.
func TestTakingOverPublishesNoRowThatTheFrameworkHasMarked(t *testing.T) {
	marks := map[string]string{ // of the first row
		"brighter":        `dispatched = now() WHERE id = 1`,
		"cap":             `"StatusName" = 'Succeeded' WHERE "Id" = 2000000000000000001`,
		"eventuate-tram":  `published = 1 WHERE creation_time = 1768471201000`,
		"prisma":          `status = 'PUBLISHED', "publishedAt" = now() WHERE id LIKE 'cmkf00001%'`,
		"article-outbox":  `published_at = now() WHERE id::text LIKE 'c1f0%'`,
		"spring-modulith": `completion_date = now() WHERE id::text LIKE 'c1f0%'`,
	}
	for _, sh := range shapes {
		if marks[sh.file] == "" {
			continue
		}
		for _, kind := range []string{"wal", "poll"} {
			t.Run(sh.file+"/"+kind, func(t *testing.T) {
				if sh.file != "cap" {
					testkit.Long(t)
				}
				t.Parallel()
				s := newSystem(t, sh.file)
				testkit.Exec(t, s.url, "UPDATE "+sh.table+" SET "+marks[sh.file])
				s.draft(kind)
				bridge := s.start()
				testkit.Exec(t, s.url, later.Replace(s.insert))
				s.messages(2*sh.published() - 1)
				s.command("verify", "--repair")
				s.stop(bridge)
				sh.check(t, s.messages(2*sh.published()-1), 1)
			})
		}
	}
}

func TestTakingOverFromARelayWithItsOwnPositionSkipsAllOldRows(t *testing.T) {
	t.Parallel()
	sh := shapes[slices.IndexFunc(shapes, func(sh shape) bool { return sh.file == "watermill" })]
	s := newSystem(t, sh.file)
	s.draft("wal")
	s.env["TIDEGATE_SLOT_SNAPSHOT"] = "skip"
	s.start().WaitLog(t, patience, `"msg":"streaming"`)
	testkit.Exec(t, s.url, later.Replace(s.insert))
	sh.check(t, s.messages(rowsInFile), rowsInFile)
}

func TestHeadersAreMappedThatNoRowHadAtInit(t *testing.T) {
	testkit.Long(t)
	for _, c := range []struct{ file, update, header string }{
		{"brighter", "outbox SET correlationid = '%s'", "correlationid"},
		{"marten", "mt_events SET causation_id = '%s'", "causation_id"},
		{"masstransit", `"OutboxMessage" SET "CorrelationId" = '%s'`, "CorrelationId"},
		{"tobox", `outbox SET metadata = '{"request": "%s"}'`, "request"},
	} {
		t.Run(c.file, func(t *testing.T) {
			t.Parallel()
			s := newSystem(t, c.file)
			s.draft("wal")
			testkit.Exec(t, s.url, "UPDATE "+fmt.Sprintf(c.update, stream4712))
			s.start()
			for id, m := range s.messages(rowsInFile) {
				if m.Header.Get(c.header) != stream4712 {
					t.Errorf("row %s lacks the header %s: %v", id, c.header, m.Header)
				}
			}
		})
	}
}

func TestTopicsAloneBecomeSubjectsIfTheStreamListsThem(t *testing.T) {
	t.Parallel()
	s := newSystem(t, "brighter")
	s.draft("wal")
	s.env["TIDEGATE_STREAMS"] = `[{"name": "OUTBOX", "subjects": ["shop.>"]}]`
	if err := os.WriteFile(s.file, []byte(strings.ReplaceAll(read(t, s.file), "outbox.{column:", "{column:")), 0o600); err != nil {
		t.Fatal(err)
	}
	s.start()
	if got := s.messages(rowsInFile)[strings.Split(uuids, "|")[1]].Subject; got != "shop.order.paid" {
		t.Errorf("subject %s", got)
	}
}

func TestInitExplainsBodiesThatOnlyTheirFrameworkReads(t *testing.T) {
	for file, want := range map[string][]string{
		"jaiminho":  {"skipped public.jaiminho_event", "pickle"},
		"wolverine": {"skipped public.wolverine_outgoing_envelopes", "Wolverine"},
	} {
		t.Run(file, func(t *testing.T) {
			out := newSystem(t, file).draft("wal")
			for _, part := range want {
				if !strings.Contains(out, part) {
					t.Errorf("init does not print %q:\n%s", part, out)
				}
			}
		})
	}
}
