package detect_test

import (
	"strings"
	"testing"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

func TestModulithsStatusIsTheMarkOnlyIfItAgreesWithTheDate(t *testing.T) {
	t.Parallel()
	conn := testkit.Connect(t, testkit.SharedPostgres(t).PlainDatabase(t))
	found := func(sql string) string { return describe(search(t, conn, sql))["public.event_publication"] }
	const (
		withNull    = "published.pending: [PUBLISHED, PROCESSING, FAILED, RESUBMITTED, null]"
		withoutNull = "published.pending: [PUBLISHED, PROCESSING, FAILED, RESUBMITTED]"
		byDate      = "published.column: completion_date"
	)
	text := found(`CREATE TABLE event_publication (id uuid PRIMARY KEY DEFAULT gen_random_uuid(), event_type text NOT NULL DEFAULT 'Placed',
		listener_id text DEFAULT 'org.springframework.modulith.events.support.DelegatingEventExternalizer.externalize(java.lang.Object)',
		serialized_event text DEFAULT '{}', publication_date timestamptz DEFAULT now(), completion_date timestamptz, status text)`)
	if !strings.Contains(text, withNull) || !strings.Contains(text, "published.at: completion_date") {
		t.Errorf("without rows: %s", text)
	}
	for rows, want := range map[string]string{
		"('COMPLETED', now()), ('FAILED', NULL), (NULL, NULL)": withNull,
		"(NULL, now()), ('PUBLISHED', NULL)":                   withoutNull,
		"(NULL, now()), (NULL, NULL), ('PUBLISHED', NULL)":     byDate,
		"(NULL, now())":        byDate,
		"('PUBLISHED', now())": byDate,
	} {
		text = found("TRUNCATE event_publication; INSERT INTO event_publication (status, completion_date) VALUES " + rows)
		if !strings.Contains(text, want) || !strings.Contains(text, "EventExternalizerModuleListener") {
			t.Errorf("%s: want %s, and the listener of 2.1: %s", rows, want, text)
		}
		if want != byDate {
			continue
		}
		_, advice, _ := strings.Cut(text, "init again: ")
		advice, _, _ = strings.Cut(advice, ";")
		text = found(advice)
		if !strings.Contains(text, withNull) {
			t.Errorf("%s: after %s: %s", rows, advice, text)
		}
	}
}
