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

		hasChoice := outbox.FormerSubject != "" // releases up to 0.6.0 gave it that template
		if hasChoice {
			subject, note := d.subjectOf(outbox)
			outbox.KeepSubject(subject)
			if note != "" {
				outbox.Notes = append(outbox.Notes, note)
			}
		}
		outbox.NameDefaultSubject()
	}
}

// subjectOf returns the template with which an outbox may be published already, or else the default. note may be "".
// The outbox must have a FormerSubject. The former file counts first, then the database together with the stream's subjects.
func (d *decision) subjectOf(outbox *detect.Find) (subject, note string) {
	inFile := d.facts.Former.Subjects[outbox.Table]
	newInFile := d.facts.Former.Kind != "" && !outbox.Published
	taken := d.facts.NATS.Subjects

	switch {
	case strings.HasPrefix(inFile, "outbox."):
		return inFile, ""
	case inFile != "":
		return outbox.FormerSubject, "" // the file's may need streams[].subjects, which are not kept
	case newInFile:
		return config.DefaultSubject, ""
	case outbox.Published && slices.Contains(taken, ofDefault):
		return config.DefaultSubject, ""
	case outbox.Published, slices.Contains(taken, ofAnyDepth):
		return outbox.FormerSubject, ""
	case d.options.Force:
		return d.subjectForScript(outbox)
	}
	return config.DefaultSubject, ""
}

// subjectForScript is for Force without a former file, and an outbox that the database does not show as published. A script may write its
// file at each start, and must get the same subject each time. Polling can leave no trace in the database, so only NATS can prove that
// FormerSubject is not in use.
func (d *decision) subjectForScript(outbox *detect.Find) (subject, note string) {
	if outbox.FormerSubject == config.DefaultSubject {
		return config.DefaultSubject, ""
	}

	nats := d.facts.NATS
	takesOnlyDefault := slices.Contains(nats.Subjects, ofDefault) && !slices.Contains(nats.Subjects, ofOneToken)
	if !nats.IsMissing && !takesOnlyDefault {
		return outbox.FormerSubject, "NATS does not show whether this outbox is new, so --force chose the subject of releases up to 0.6.0. " +
			"Without --force, init chooses the default."
	}

	if slices.ContainsFunc(d.facts.Database.Outboxes, hidesDefault) {
		return outbox.FormerSubject, "Beside the subject of another outbox, the stream would not show a later init --force that the default is in use. " +
			"So --force chose the subject of releases up to 0.6.0. Without --force, init chooses the default."
	}

	return config.DefaultSubject, "Keep this file. Without it, a later init --force may choose another subject if it cannot read the stream."
}

// hidesDefault reports whether an outbox may give the stream subjects that the former templates have too.
func hidesDefault(outbox detect.Find) bool {
	subject, _ := outbox.Keys["subject"].(string)
	return strings.HasPrefix(subject, "outbox.") && subject != config.DefaultSubject
}
