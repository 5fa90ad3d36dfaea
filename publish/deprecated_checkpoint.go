package publish

import (
	"errors"
	"maps"

	"github.com/tidegate-cdc/tidegate/event"
)

// renamed holds the fields of a Checkpoint that have two names, as they were when both names last agreed. It shows which of the
// names a caller has assigned since.
type renamed struct {
	position     event.Position
	fingerprints map[string]Fingerprint
	foreignUpTo  map[string]uint64
}

// Normalized returns a shallow copy of cp in which each deprecated field and its replacement hold the same value: the one that
// was assigned. Checkpoints that this package returns are normalized.
func (cp *Checkpoint) Normalized() *Checkpoint {
	c, _ := cp.normalize()
	return c
}

// normalize also returns an error if both names of a field were assigned different values. The copy then has the replacement's.
func (cp *Checkpoint) normalize() (*Checkpoint, error) {
	c := *cp
	return &c, errors.Join(
		agree("Position and W", &c.Position, &c.W, &c.agreed.position, func(p, q event.Position) bool { return p == q }),
		agree("Fingerprints and Witnesses", &c.Fingerprints, &c.Witnesses, &c.agreed.fingerprints, maps.Equal),
		agree("ForeignUpTo and OtherHistory", &c.ForeignUpTo, &c.OtherHistory, &c.agreed.foreignUpTo, maps.Equal),
	)
}

// agree gives both names of a field, and before, the value of the name that was assigned since before. If both were assigned different
// values, current wins, and the result is an error.
func agree[T any](names string, current, deprecated, before *T, equal func(T, T) bool) (err error) {
	switch {
	case equal(*deprecated, *before):
	case equal(*current, *before):
		*current = *deprecated
	case !equal(*current, *deprecated):
		err = errors.New(names + " differ: set only the first")
	}
	*deprecated, *before = *current, *current
	return err
}
