package main

import (
	"context"
	"slices"
	"strings"

	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/operate/detect"
)

// settleSubjects keeps the subjects that consumers may depend on, and names the default template beside every other one.
func (f *initFlags) settleSubjects(ctx context.Context, finds []detect.Find) {
	for i := range finds {
		o := &finds[i]
		if o.FormerSubject != "" {
			o.KeepSubject(f.subjectInUse(ctx, o))
		}
		o.NameDefaultSubject()
	}
}

// subjectInUse returns the template with which an outbox may be published already, or "" for a new one. Releases up to 0.6.0 gave it
// FormerSubject. A script that writes its file at each start gets the same answer each time.
func (f *initFlags) subjectInUse(ctx context.Context, o *detect.Find) string {
	if inFile := f.former.Subjects[o.Table]; inFile != "" {
		if strings.HasPrefix(inFile, "outbox.") {
			return inFile
		}
		return o.FormerSubject // the file's may need streams[].subjects, which are not kept
	}
	if f.former.Kind != "" && !o.Published {
		return ""
	}
	taken := f.streamSubjects(ctx)
	switch {
	case slices.Contains(taken, "outbox.*.*") && o.Published:
		return config.DefaultSubject
	case o.Published, f.force, slices.Contains(taken, "outbox.>"):
		return o.FormerSubject
	}
	return ""
}

// streamSubjects returns the subjects that the default stream takes, or nil if it does not exist or cannot be read.
func (f *initFlags) streamSubjects(ctx context.Context) []string {
	ctx, cancel := context.WithTimeout(ctx, natsTimeout)
	defer cancel()
	conn, wanted, err := dialForInit(ctx, f.given)
	if err != nil {
		return nil
	}
	defer conn.Close()
	stream, err := conn.JetStream().Stream(ctx, wanted.Name)
	if err != nil {
		return nil
	}
	return stream.CachedInfo().Config.Subjects
}
