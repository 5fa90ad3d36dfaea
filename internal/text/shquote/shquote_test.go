package shquote

import (
	"os/exec"
	"strings"
	"testing"
)

func TestShellReadsOneArgument(t *testing.T) {
	for _, text := range []string{"", "public.outbox", "a b", "order$items.*.>", `'"\`, "~", "a\n'\\\x1b1ü", "`echo`;#"} {
		word := Word(text)
		out, err := exec.Command("bash", "-c", "printf '[%s]' "+word).Output()
		if err != nil || string(out) != "["+text+"]" || strings.ContainsAny(word, "\n\x1b") {
			t.Errorf("%q as %s gives %q, %v", text, word, out, err)
		}
	}
}
