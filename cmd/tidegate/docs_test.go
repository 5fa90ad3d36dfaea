package main

import (
	"cmp"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/cobra/doc"
)

var update = flag.Bool("update", false, "write docs/commands.md")

func TestCommandsPageIsFresh(t *testing.T) {
	const page = "../../docs/commands.md"
	want := commandsPage(newRootCmd())
	if *update {
		if err := os.WriteFile(page, []byte(want), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	got, err := os.ReadFile(page)
	if err != nil {
		t.Fatal(err)
	}
	if string(got) != want {
		t.Error("docs/commands.md is stale: run go generate ./cmd/tidegate")
	}
}

const commandsHead = `<!-- Generated from the commands' own help by "go generate ./cmd/tidegate": do not edit. -->

# Commands

%s
A command prints its verdict, the facts that explain it, and the next step to standard output. Warnings, errors and progress go to standard error.
A terminal gets colours, unless NO_COLOR is set, and wrapped lines. The wording may change in any release, so scripts should use --json and the exit code.

Only run, deliver, monitor, maintain --every and replay --follow write a log. The other commands write one with --log-level or --json.
The first SIGINT or SIGTERM ends a command cleanly, the second at once.

| Exit code | Meaning |
|---|---|
| 0 | done, or stopped cleanly |
| 1 | unexpected |
| 2 | command line or configuration |
| 3 | a check found something |
| 4 | slot lost, dropped or missing |
| 5 | PostgreSQL refused |
| 6 | NATS or a stream refused or lost data |
| 7 | drift or divergence |

What to do after each: [exit codes](operations.md#exit-codes).
`

const sharedFlagsText = "\n`-h, --help` also shows examples and inherited flags, and `-v, --version` the version. `--json` prints JSON.\n" +
	"The other flags in brackets are explained here, and `[shared]` stands for all of them:\n\n```\n%s\n```\n"

func commandsPage(root *cobra.Command) string {
	var b strings.Builder
	fmt.Fprintf(&b, commandsHead, commandsList(root))
	run, _, _ := root.Find([]string{"run"})
	shared := flagLines(run)
	fmt.Fprintf(&b, sharedFlagsText, strings.Join(shared, "\n"))
	describeCommands(&b, root, shared)
	return b.String()
}

// commandsList returns links to the commands, in the groups of the help. The last group has no title.
func commandsList(root *cobra.Command) string {
	var b strings.Builder
	for _, g := range append(root.Groups(), &cobra.Group{Title: "Other:"}) {
		var links []string
		for _, c := range root.Commands() {
			if c.GroupID == g.ID && c.IsAvailableCommand() {
				links = append(links, fmt.Sprintf("[%s](#tidegate-%[1]s)", c.Name()))
			}
		}
		fmt.Fprintf(&b, "- %s %s\n", g.Title, strings.Join(links, ", "))
	}
	return b.String()
}

// flagLines returns the help of a command's own flags, one line for each.
func flagLines(cmd *cobra.Command) []string {
	return strings.FieldsFunc(cmd.LocalFlags().FlagUsages(), func(r rune) bool { return r == '\n' })
}

// synopsis returns the usage line of a command, and the help of the flags that are not shared.
func synopsis(cmd *cobra.Command, shared []string) (line, flags string) {
	var own, common []string
	line = strings.TrimSuffix(cmd.UseLine(), " [flags]")
	for _, help := range flagLines(cmd) {
		name := regexp.MustCompile(`--[a-z-]+`).FindString(help)
		switch {
		case words(help) == "--json print JSON":
			line += " [--json]"
		case slices.ContainsFunc(shared, func(s string) bool { return words(s) == words(help) }):
			common = append(common, " ["+name+"]")
		default:
			own = append(own, help)
		}
	}
	if len(common) == len(shared) {
		common = []string{" [shared]"}
	}
	return line + strings.Join(common, ""), strings.Join(own, "\n")
}

// description returns the help of a command. What the requests about parked rows have in common is printed only for the first.
func description(cmd *cobra.Command) string {
	help := cmp.Or(cmd.Long, cmd.Short+".")
	if cmd.CommandPath() == "tidegate parked discard" {
		return help
	}
	return strings.Replace(help, requestHelp, "\nThe request and the exit code work as with [discard](#tidegate-parked-discard).", 1)
}

func describeCommands(b *strings.Builder, parent *cobra.Command, shared []string) {
	for _, cmd := range parent.Commands() {
		if !cmd.IsAvailableCommand() {
			continue
		}
		line, flags := synopsis(cmd, shared)
		fmt.Fprintf(b, "\n## %s\n\n%s\n\n```\n%s\n```\n", cmd.CommandPath(), description(cmd), strings.TrimSpace(line+"\n\n"+flags))
		describeCommands(b, cmd, shared)
	}
}

func TestEveryCommandSetsShortHelpArgsAndRunE(t *testing.T) {
	var visit func(*cobra.Command)
	visit = func(cmd *cobra.Command) {
		if cmd.Short == "" || strings.HasSuffix(cmd.Short, ".") || strings.ToUpper(cmd.Short[:1]) != cmd.Short[:1] {
			t.Errorf("%s: short help %q", cmd.CommandPath(), cmd.Short)
		}
		if cmd.Args == nil || cmd.RunE == nil {
			t.Errorf("%s: Args or RunE is not set", cmd.CommandPath())
		}
		for _, c := range cmd.Commands() {
			visit(c)
		}
	}
	visit(newRootCmd())
}

func TestHelpOfOtherRepairsPointsToRecoverFirst(t *testing.T) {
	for _, name := range []string{"accept", "replay", "verify"} {
		help, _ := runCommand(name, "--help")
		opening, _, _ := strings.Cut(help, "\n\n")
		if !strings.Contains(words(opening), "run tidegate recover first") {
			t.Errorf("the help of %s begins with:\n%s", name, opening)
		}
	}
}

func TestRecoveryPageOpensWithRecoverAndComparesTheOtherRepairs(t *testing.T) {
	page, err := os.ReadFile("../../docs/recovery.md")
	if err != nil {
		t.Fatal(err)
	}
	_, sections, _ := strings.Cut(string(page), "\n## ")
	first, _, _ := strings.Cut(sections, "\n## ")
	wantAll(t, first, []string{"Recover\n", "\ntidegate recover --yes\n"})
	_, repairs, _ := strings.Cut(sections, "\n## Which command repairs what\n")
	wantAll(t, repairs, []string{"**Use [`tidegate recover`]", "| [`replay --redeliver`]", "| [`verify --repair`]", "| [`accept`]"})
}

var manFolder = flag.String("man", "", "write the man pages into this folder")

// TestManPagesContainTheWholeHelp checks that nothing of the help gets lost when cobra parses it as Markdown. scripts/release.sh runs it to
// write the man pages.
func TestManPagesContainTheWholeHelp(t *testing.T) {
	folder := *manFolder
	if folder == "" {
		folder = t.TempDir()
	}
	root := newRootCmd()
	root.DisableAutoGenTag = true
	if err := doc.GenManTree(root, &doc.GenManHeader{Source: "tidegate", Manual: "tidegate"}, folder); err != nil {
		t.Fatal(err)
	}
	var visit func(*cobra.Command)
	visit = func(cmd *cobra.Command) {
		page, err := os.ReadFile(filepath.Join(folder, strings.ReplaceAll(cmd.CommandPath(), " ", "-")+".1"))
		if err != nil {
			t.Error(err)
		}
		text := regexp.MustCompile(`(?m)^\..*$|\\&?`).ReplaceAllString(string(page), "") // without requests and escapes
		for _, help := range []string{cmd.Long, cmd.Example} {
			if !strings.Contains(words(text), words(help)) {
				t.Errorf("%s: the man page lacks some of %q:\n%s", cmd.CommandPath(), help, text)
			}
		}
		for _, c := range cmd.Commands() {
			if c.IsAvailableCommand() {
				visit(c)
			}
		}
	}
	visit(root)
}

// words returns the words of a text, separated by single spaces, without the dashes of lists.
func words(text string) string {
	return strings.Join(slices.DeleteFunc(strings.Fields(text), func(word string) bool { return word == "-" }), " ")
}
