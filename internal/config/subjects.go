package config

import (
	"cmp"
	"slices"
	"strings"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/text/wildcard"
	"github.com/tidegate-cdc/tidegate/router"
)

// NamedSubjects returns streams[].subjects of a stream.
func (c *Config) NamedSubjects(stream string) []string {
	for _, s := range c.Streams {
		if s.Name == stream {
			return s.Subjects
		}
	}
	return nil
}

// SubjectsWithin returns the part of a template's wildcard subject that may be published to a stream.
func (c *Config) SubjectsWithin(stream, filter string) []string {
	if named := c.NamedSubjects(stream); len(named) > 0 {
		return event.IntersectSubjects(named, []string{filter})
	}
	return []string{filter}
}

// SubjectsOf returns the wildcard subject of an outbox's template, or "" if that is not valid.
func SubjectsOf(o Outbox) string {
	route, err := router.New(router.Config{Source: "source", Table: o.EventTable(), Subject: o.Subject, H3Resolution: o.H3Resolution})
	if err != nil {
		return ""
	}
	return route.Subjects()
}

// Reaches reports whether an outbox's template is valid, and can produce a subject of its stream.
func (c *Config) Reaches(o Outbox) bool {
	filter := SubjectsOf(o)
	return filter != "" && reaches(c.NamedSubjects(o.Stream), filter)
}

// checkReach requires that the subjects of an outbox's stream are known, and that its template can produce one of them.
// Unknown subjects are a problem only if rows choose their destination (Route.Open). Otherwise they are a warning.
func (l *loader) checkReach(path string, o Outbox) {
	route, err := router.New(router.Config{Source: "source", Table: o.EventTable(), Subject: o.Subject, H3Resolution: o.H3Resolution})
	if err != nil { // reported at its own key
		return
	}

	filter := route.Subjects()
	named := cmp.Or(l.streams[o.Stream], &Stream{}).Subjects
	if len(named) == 0 && strings.ContainsAny(filter[:1], "*>") {
		reason := "has a placeholder in its first token, so the subjects of stream " + shorten(o.Stream) + " are unknown"
		const hint = "list them in streams[].subjects, such as [shop.>], or begin the template with a prefix, such as events."
		l.require(!route.Open(), path, reason, hint)
		// Older servers accept a stream whose subject begins with a wildcard, so a bridge may be running with this template.
		l.warnings = append(l.warnings, Problem{Key: path, Origin: l.values[path].origin, Reason: reason + ", and nats-server may refuse " + filter, Hint: hint})
	}

	if !reaches(named, filter) {
		const most = 10
		var shown []string
		for _, subject := range named[:min(len(named), most)] {
			shown = append(shown, shorten(subject))
		}
		if len(named) > most {
			shown = append(shown, "…")
		}
		l.problem(path, "produces no subject of stream "+shorten(o.Stream)+" ("+strings.Join(shown, ", ")+")", "change the template or streams[].subjects")
	}
}

// reaches reports whether a template's wildcard subject has a subject in common with streams[].subjects, which may be left open.
func reaches(named []string, filter string) bool {
	return len(named) == 0 || slices.ContainsFunc(named, func(subject string) bool { return wildcard.Overlap(subject, filter) })
}
