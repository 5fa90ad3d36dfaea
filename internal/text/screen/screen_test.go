package screen

import (
	"strings"
	"testing"
	"time"
	"unicode"

	"github.com/rivo/uniseg"
	"pgregory.net/rapid"
)

// onTerminal returns screens that write to out as to a terminal without colours.
func onTerminal(out *strings.Builder, width int) (*Screen, *Progress) {
	s, errs, progress := New(out, out)
	s.width, s.controls, errs.width, errs.controls = width, true, width, true
	return s, progress
}

func TestTextNeverControlsTheTerminalOrBeginsALine(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		parts := rapid.SliceOf(rapid.SampledFrom([]string{"a", " ", "\x1b[2J", "\nFORGED", "\r", "\u009b", "\xff", "\t", "\u202e", "港", "%s"})).Draw(t, "parts")
		text := strings.Join(parts, "")
		var out strings.Builder
		s, _, progress := New(&out, &out)
		if rapid.Bool().Draw(t, "terminal") {
			s.width = leastWidth
		}
		var facts Facts
		facts.Add("fact", "%s", text)
		facts.AddValue("value", text)
		s.Verdict(Bad, "", text)
		s.Say("%s", text)
		s.Facts(text, facts)
		s.Table([]string{"A", "B"}, [][]string{{text, text}})
		s.Item("-", text)
		s.Done("%s", text)
		s.Warn(text)
		s.Next(text)
		progress.Set(text, 1, 2)
		progress.show(time.Now(), time.Minute)
		isHarmful := func(r rune) bool {
			return r != '\n' && unicode.In(r, unicode.Cc, unicode.Bidi_Control) || r == unicode.ReplacementChar
		}
		if strings.ContainsFunc(out.String(), isHarmful) || strings.Contains(out.String(), "\nFORGED") {
			t.Fatalf("%q", out.String())
		}
	})
}

func TestWrappingKeepsWordsAndCommands(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		const command = "tidegate recover --yes"
		parts := rapid.SliceOf(rapid.SampledFrom([]string{"a", "rows", "public.outbox", "港湾", command})).Draw(t, "words")
		text, width := strings.Join(parts, " "), rapid.IntRange(leastWidth, 200).Draw(t, "width")
		var out strings.Builder
		s, _ := onTerminal(&out, width)
		s.Warn(text)
		if got := strings.Join(strings.Fields(out.String())[1:], " "); got != text || strings.Count(out.String(), command) != strings.Count(text, command) {
			t.Fatalf("%q", out.String())
		}
		for line := range strings.Lines(out.String()) {
			if uniseg.StringWidth(line) >= width {
				t.Fatalf("too wide: %q", line)
			}
		}
	})
}

func TestProgressAppearsAfterASecondAndIsErased(t *testing.T) {
	var out strings.Builder
	s, p := onTerminal(&out, 100)
	p.Set("publishing", 0, 0)
	p.Set("publishing", 40_000, 1_000_000)
	if p.show(p.step.began, progressAfter/2); out.Len() > 0 {
		t.Fatalf("too early: %q", out.String())
	}
	p.show(p.step.began.Add(4*time.Second), 5*time.Second)
	s.Say("Done.")
	if want := "\r\x1b[K[5s] publishing: 40,000 of 1,000,000 rows, 10,000/s, about 1m37s left\r\x1b[KDone.\n"; out.String() != want {
		t.Errorf("got %q, want %q", out.String(), want)
	}
}

func TestCauseLeavesOutTheChainsOfLibraries(t *testing.T) {
	for chain, want := range map[string]string{
		"open SQL connection: failed to connect to `user=u database=d`:\n\t[::1]:1 (localhost): dial error: dial tcp [::1]:1: connect: connection refused\n" +
			"\t127.0.0.1:1 (localhost): dial error: dial tcp 127.0.0.1:1: i/o timeout": "cannot connect to database d as u: [::1]:1: connection refused; 127.0.0.1:1: no answer in time",
		"failed to connect to `user=u database=d`: hostname resolving error: lookup db on 127.0.0.1:53: no such host": "cannot connect to database d as u: no host is named db",
		"open replication connection: check PostgreSQL: no":                                                           "PostgreSQL refuses the connection: no",
		"start: use JetStream at n:4222: the server runs without it: nats: no responders available for request":       "there is no JetStream at n:4222: the server runs without it",
		"NATS is not connected: EOF": "NATS is not connected: the connection was closed",
		"table EOF has no key":       "table EOF has no key",
	} {
		if got := Cause(chain); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
