package doctor

// OnStep has fn called for every step that is built.
func OnStep(fn func(Step)) { onStep = fn }

// Statement returns the SQL that a step has, or "".
func (s Step) Statement() string {
	if s.Kind == SQL {
		return s.Text
	}
	return s.sql
}
