package setup

import (
	"slices"
	"strings"

	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/operate/detect"
)

// chooseSubjects keeps the subjects that consumers may depend on, and names the default template beside every other one.
func (d *decision) chooseSubjects() {
	for i := range d.outboxes {
		outbox := &d.outboxes[i]
		if outbox.FormerSubject != "" {
			outbox.KeepSubject(d.subjectInUse(outbox))
		}
		outbox.NameDefaultSubject()
	}
}

// subjectInUse returns the template with which an outbox may be published already, or "" for a new one. Releases up to 0.6.0 gave it
// FormerSubject. A script that writes its file at each start gets the same answer each time.
func (d *decision) subjectInUse(outbox *detect.Find) string {
	inFile := d.facts.Former.Subjects[outbox.Table]
	newInFile := d.facts.Former.Kind != "" && !outbox.Published
	taken := d.facts.NATS.Subjects

	switch {
	case strings.HasPrefix(inFile, "outbox."):
		return inFile
	case inFile != "":
		return outbox.FormerSubject // the file's may need streams[].subjects, which are not kept
	case newInFile:
		return ""
	case outbox.Published && slices.Contains(taken, "outbox.*.*"):
		return config.DefaultSubject
	case outbox.Published, d.options.Force, slices.Contains(taken, "outbox.>"):
		return outbox.FormerSubject
	}
	return ""
}
