package docs_test

import (
	"regexp"
	"testing"
	"time"
)

// TestStatementsToApproveAreAsPrinted runs the command of each block that is marked with its source kind.
func TestStatementsToApproveAreAsPrinted(t *testing.T) {
	t.Parallel()
	shown := regexp.MustCompile("(?s)<!-- plain: (\\w+) -->\n```\n\\$ ([^\n]*)\n(.*?)```")
	for _, page := range []string{"providers.md", "getting-started.md"} {
		blocks := shown.FindAllStringSubmatch(read(t, page), -1)
		if len(blocks) != 2 || blocks[0][1] == blocks[1][1] {
			t.Errorf("%s does not show the statements of both source kinds", page)
		}

		for _, block := range blocks {
			kind, command, want := block[1], block[2], block[3]
			sh := newShell(t)
			sh.want("tidegate init --role tidegate --password-file tidegate.password --source-kind "+kind, 0, "Wrote")
			p := sh.start(command)
			p.Wait(t, time.Minute)
			if p.Log() != want {
				t.Errorf("%s: with source.kind %s, %s prints:\n%s", page, kind, command, p.Log())
			}
		}
	}
}
