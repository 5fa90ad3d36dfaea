package setup

import (
	"slices"
	"strings"

	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/operate/detect"
)

// The subjects that a stream gets for a template.
const (
	ofDefault  = "outbox.*.*"
	ofOneToken = "outbox.*"
	ofAnyDepth = "outbox.>"
)

// chooseSubjects keeps the subjects that consumers may depend on, and names the default template beside every other one.
func (d *decision) chooseSubjects() {
	for i := range d.outboxes {
		outbox := &d.outboxes[i]

		if outbox.Tenants.Column != "" {
			if d.separatesTenants(outbox) {
				outbox.SeparateTenants()
				continue
			}
			outbox.NameTenants()
		}
		if outbox.FormerSubject != "" {
			outbox.KeepSubject(d.subjectOf(outbox))
		}
		outbox.NameDefaultSubject()
	}
}

// separatesTenants reports whether the source of an outbox with Tenants is new, or has separated them before. The former file counts
// first, then the stream's subjects, and then the database.
func (d *decision) separatesTenants(outbox *detect.Find) bool {
	switch taken := d.facts.NATS.Subjects; {
	case d.facts.Former.Kind != "":
		return d.facts.Former.Subjects[outbox.Table] == outbox.Tenants.Subject
	case len(taken) > 0:
		return slices.Contains(taken, outbox.Tenants.Filter)
	}
	return !outbox.Published
}

// subjectOf returns the template with which an outbox may be published already, or else the default.
// The outbox must have a FormerSubject. The former file counts first, then the database together with the stream's subjects.
func (d *decision) subjectOf(outbox *detect.Find) string {
	inFile := d.facts.Former.Subjects[outbox.Table]
	newInFile := d.facts.Former.Kind != "" && !outbox.Published
	taken := d.facts.NATS.Subjects

	switch {
	case strings.HasPrefix(inFile, "outbox."):
		return inFile
	case inFile != "":
		return outbox.FormerSubject // the file's may need streams[].subjects, which are not kept
	case newInFile:
		return config.DefaultSubject
	case outbox.Published && slices.Contains(taken, ofDefault):
		return config.DefaultSubject
	case outbox.Published, slices.Contains(taken, ofAnyDepth):
		return outbox.FormerSubject
	case d.options.Force && slices.Contains(taken, ofOneToken): // polling may have left no trace in the database
		return outbox.FormerSubject
	}
	return config.DefaultSubject
}
