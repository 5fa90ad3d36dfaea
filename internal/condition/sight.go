package condition

// sight is how well a check can see a condition. Its absence counts only in a check that sees as well as the one that has found it.
type sight int

const (
	blind sight = iota
	whole
)

func (c *Condition) sightOf(f *Facts) sight {
	if c.seen == nil {
		return whole
	}
	return c.seen(f)
}

func byAnyBridge(f *Facts) sight {
	if f.Bridge == nil {
		return blind
	}
	return whole
}
