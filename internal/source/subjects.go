package source

import "slices"

// Subjects returns the subjects, with wildcards, that a stream needs: the configured ones, or else those of its outboxes.
func (s *Source) Subjects(stream string) (subjects []string) {
	if named := s.Config.NamedSubjects(stream); len(named) > 0 {
		return named
	}
	for _, o := range s.All() {
		for _, subject := range o.Filters() {
			if o.StreamName == stream && !slices.Contains(subjects, subject) {
				subjects = append(subjects, subject)
			}
		}
	}
	return subjects
}

// bounds returns publish.Config.Bounds.
func (s *Source) bounds() map[string][]string {
	bounds := map[string][]string{}
	for _, o := range s.All() {
		if o.Route.Open() || len(s.Config.NamedSubjects(o.StreamName)) > 0 {
			bounds[o.StreamName] = s.Subjects(o.StreamName)
		}
	}
	return bounds
}
