package condition

import "github.com/tidegate-cdc/tidegate/internal/process/health"

// sight is how well a check can see a condition. Its absence counts only in a check that sees as well as the one that has found it.
type sight int

const (
	blind      sight = iota
	secondHand       // through a standby
	partial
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

func byActiveBridge(f *Facts) sight {
	switch b := f.Bridge; {
	case b == nil:
		return blind
	case f.hasRole(health.RoleStandby):
		return secondHand
	case !b.Ready, b.ParkedUnknown, len(b.Problems) > 0:
		return partial
	}
	return whole
}

func byPrimary(f *Facts) sight {
	switch {
	case f.Server == nil:
		return blind
	case f.Server.Standby:
		return secondHand
	}
	return whole
}

func byConsumers(f *Facts) sight {
	switch {
	case f.Consumers == nil:
		return blind
	case f.Consumers.Incomplete:
		return partial
	}
	return whole
}
