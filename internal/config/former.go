package config

import (
	"cmp"
	"fmt"
	"strings"
)

// DefaultSubject is the template of an outbox of events that names none.
const DefaultSubject = eventSubject

// Former is what a file says that init is about to overwrite.
type Former struct {
	// Kind is its source.kind, or "" if there is no such file.
	Kind string
	// Subjects has the template of each outbox by schema.table, and DefaultSubject for one that names none.
	Subjects map[string]string
}

// ReadFormer reads a file, also one that is incomplete. The result is zero unless name is a regular file with YAML keys.
func ReadFormer(name string) Former {
	if !isRegular(name) {
		return Former{}
	}
	l := newLoader()
	l.addFile(name, "")
	if len(l.values) == 0 {
		return Former{}
	}

	text := func(path string) string {
		s, _ := l.values[path].raw.(string)
		return s
	}
	former := Former{Kind: "wal", Subjects: map[string]string{}}
	if cleanValue(l.keys["source.kind"], text("source.kind")) == "poll" {
		former.Kind = "poll"
	}

	for i := range l.items["outboxes"] {
		item := fmt.Sprintf("outboxes[%d].", i)
		table := cmp.Or(text(item+"table"), defaultOutbox)
		if !strings.Contains(table, ".") {
			table = "public." + table
		}
		former.Subjects[table] = cmp.Or(text(item+"subject"), DefaultSubject)
	}
	return former
}
