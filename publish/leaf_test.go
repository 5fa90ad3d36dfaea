package publish

import (
	"testing"
)

func TestWhatTheStateOfAStreamShowsAboutAMessage(t *testing.T) {
	whole, withHole := State{First: 3, Last: 5, Messages: 3}, State{First: 3, Last: 5, Messages: 2, Deleted: 1}
	for _, c := range []struct {
		get            msgGet
		state          State
		absent, exists bool
	}{
		{msgGet{Seq: 2}, whole, true, false},
		{msgGet{Seq: 3}, whole, false, true},
		{msgGet{Seq: 5}, whole, false, true},
		{msgGet{Seq: 6}, whole, true, false},
		{msgGet{Seq: 4}, withHole, false, false},
		{msgGet{Seq: 1, NextFor: ">"}, whole, false, true},
		{msgGet{Seq: 1, NextFor: "a"}, whole, false, false},
		{msgGet{LastFor: "a"}, whole, false, false},
		{msgGet{LastFor: ">"}, State{First: 6, Last: 5}, true, false},
	} {
		if c.get.isOutside(c.state) != c.absent || c.get.isInside(c.state) != c.exists {
			t.Errorf("not so: %+v", c)
		}
	}
}
