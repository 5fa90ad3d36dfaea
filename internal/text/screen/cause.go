package screen

import (
	"regexp"

	"github.com/tidegate-cdc/tidegate/internal/text/pinned"
)

const opening = "(?:" + pinned.OpenSQL + "|" + pinned.OpenReplication + ")"

// plainer replaces the chains in which Go's libraries report a failed connection. They are matched as text, because many arrive as text from a
// bridge.
var plainer = []struct {
	chain *regexp.Regexp
	words string
}{
	{regexp.MustCompile(opening + "?(?:failed to )?connect to `user=(.*?) database=(.*?)`:\\s+"), "cannot connect to database $2 as $1: "},
	{regexp.MustCompile(opening + pinned.RefusedByPostgres), "PostgreSQL refuses the connection: "},
	{regexp.MustCompile(`\S+ \(\S+\): dial error: `), ""},
	{regexp.MustCompile(`(?:dial tcp: |hostname resolving error: )?lookup (\S+)(?: on \S+)?: no such host`), "no host is named $1"},
	{regexp.MustCompile(`dial (?:tcp|unix) (\S+): (?:connect: )?`), "$1: "},
	{regexp.MustCompile(`(?:read|write) tcp \S+->(\S+): (?:read: |write: )?`), "$1: "},
	{regexp.MustCompile(`\n\t`), "; "}, // pgx writes a line for each address that it has tried
	{regexp.MustCompile(`(?:timeout: )?(?:context deadline exceeded|i/o timeout)`), "no answer in time"},
	{regexp.MustCompile(`^.*` + pinned.UseJetStream + `(\S+): ` + pinned.WithoutJetStream + `: nats: no responders available for request`), "there is no JetStream at $1: the server runs without it"},
	{regexp.MustCompile(`nats: no servers available for connection`), "no server answers"},
	{regexp.MustCompile(`(^|: )(?:unexpected )?EOF$`), "${1}the connection was closed"},
}

// Cause returns the text of an error without the inner steps of Go's network libraries.
func Cause(text string) string {
	for _, p := range plainer {
		text = p.chain.ReplaceAllString(text, p.words)
	}
	return text
}
