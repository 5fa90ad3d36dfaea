package transcripts_test

import (
	"regexp"
	"strings"
)

var (
	// progress appears only if a command takes long: a line that is erased again, or in a pipe one that begins with the time.
	progress = regexp.MustCompile("(?m)^[^\n]*\r\x1b\\[K|^\\[\\d+[smh][^\n]*\n")
	colours  = strings.NewReplacer("\r\n", "\n", "\x1b[0m", "</>", "\x1b[1m", "<bold>", "\x1b[2m", "<dim>", "\x1b[31m", "<red>", "\x1b[32m", "<green>", "\x1b[33m", "<yellow>")
)

// onScreen returns what stays on the screen, with tags for colours.
func onScreen(out string) string { return progress.ReplaceAllString(colours.Replace(out), "") }

// varying lists what differs from run to run, and the example that stands for it. A space may be a terminal's line break.
var varying = []struct {
	pattern *regexp.Regexp
	example string
}{
	{regexp.MustCompile(`(?m)^(?:\{"time":|time=).*\n`), ""}, // the log of tidegate run
	{regexp.MustCompile(`\d{8}T\d{6}\.\d+Z`), "20260301T131841.000Z"},
	{regexp.MustCompile(`20\d\d-\d\d-\d\dT[\d:.]+Z`), "2026-03-01T13:18:41Z"},
	{regexp.MustCompile(`20\d\d-\d\d-\d\d(\s+)[\d:.]{8,}`), "2026-03-01${1}13:18:41"},
	{regexp.MustCompile(`\b[0-9A-F]{8}-[0-9A-F]{16}-`), "00000001-00000000022D5698-"},
	{regexp.MustCompile(`\b[0-9A-F]/[0-9A-F]{6,8}\b`), "0/22D5698"},
	{regexp.MustCompile(`\b(pid|process)(\s+)\d+`), "$1${2}4711"},
	{regexp.MustCompile(`-?\b[\d.]+(\s+)(?:B|KiB|MiB)\b`), "48${1}KiB"},
	{regexp.MustCompile(`\b(?:\d+m\d+s|[\d.]+[mµ]?s)\b`), "3s"},
	{regexp.MustCompile(`(?m)^.*publishing.* rows per second\n`), ""},
	{regexp.MustCompile(`not verified yet|no new row was compared since\s+\S+`), "…"}, // a slow start leaves the beginning to the first round
	{regexp.MustCompile(`the result cannot be read: .*(?:\n {10,}.*)*`), "…"},         // it replaces those some time after NATS has stopped
	{regexp.MustCompile(`\d+ checks  not checked`), "… checks  not checked"},          // these grow with each new check of doctor
	{regexp.MustCompile(`\d+ ok, (\d+ warn, \d+ fail), \d+ unknown`), "… ok, $1, … unknown"},
	{regexp.MustCompile(`\S+: connection reset by peer`), "the connection was closed"}, // a server that stops with unread data resets it
	{regexp.MustCompile(`; full in \S+`), ""},
	{regexp.MustCompile(`at most \d rows`), "at most 2 rows"},
	{regexp.MustCompile(`has(\s+)2000\d{3}`), "has${1}2000384"},
	{regexp.MustCompile(`(?m)^( *(?:<dim>)?(?:tidegate|commit|go)(?:</>)?  +)(?:v\d|\(devel|unknown|[0-9a-f]{40}|go1).*`), "$1…"},
}

func steady(text string) string {
	for _, v := range varying {
		text = v.pattern.ReplaceAllString(text, v.example)
	}
	return text
}
