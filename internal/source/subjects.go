package source

// Subjects returns the subjects, with wildcards, that a stream needs: the configured ones, or else those of its outboxes.
func (s *Source) Subjects(stream string) (subjects []string) {
	if named := s.Config.NamedSubjects(stream); len(named) > 0 {
		return named
	}
	listed := map[string]bool{}
	for _, o := range s.All() {
		if o.StreamName != stream {
			continue
		}
		for _, subject := range o.Filters() {
			if !listed[subject] {
				listed[subject] = true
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
		if _, done := bounds[o.StreamName]; done {
			continue
		}
		if o.Route.Open() || len(s.Config.NamedSubjects(o.StreamName)) > 0 {
			bounds[o.StreamName] = s.Subjects(o.StreamName)
		}
	}
	return bounds
}
