package publish

import (
	"fmt"
	"slices"
	"strings"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/text/wildcard"
)

// required returns those of subjects that an existing stream, whose subjects are has, must cover completely. See Config.Bounds.
func (c *Conn) required(s StreamConfig, has, subjects []string) []string {
	if s.Create || c.bounds[s.Name] == nil {
		return subjects
	}
	return slices.DeleteFunc(slices.Clone(subjects), func(subject string) bool { return event.IntersectSubjects(has, []string{subject}) != nil })
}

// relied returns the subjects that the stream must keep while s is used.
func (s *Stream) relied() []string {
	if s.bounds == nil {
		return s.own
	}
	return event.IntersectSubjects(s.own, s.Subjects)
}

// extended reports whether a stream with bounds takes more of them under these subjects than when s was opened.
func (s *Stream) extended(subjects []string) bool {
	return !allCovered(s.Subjects, event.IntersectSubjects(s.bounds, subjects))
}

// checkBounds returns a *LimitError if a row has chosen a subject outside the bounds or outside the stream.
func (s *Stream) checkBounds(subject string) error {
	has, fix := s.bounds, "add it to streams[].subjects"
	if wildcard.AnyCovers(has, subject) {
		if s.Covers(subject) {
			return nil
		}
		has, fix = s.Subjects, "add it to the stream"
	}
	return &LimitError{What: fmt.Sprintf("the subject %.200q is outside stream %s (%s): %s, or discard the row", subject, s.Name, strings.Join(has, ", "), fix)}
}
