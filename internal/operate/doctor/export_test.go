package doctor

// OnStep has fn called for every step that is built.
func OnStep(fn func(Step)) { onStep = fn }
