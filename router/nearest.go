package router

import (
	"strings"

	"github.com/hbollon/go-edlib"
	"github.com/tidegate-cdc/tidegate/event"
)

// tokenList returns the tokens that an outbox of this kind may use.
func tokenList(kind event.Kind) string {
	var names []string
	for _, v := range vocabulary {
		if !v.feature || kind == event.KindFeature {
			names = append(names, "{"+v.name+"}")
		}
	}
	return strings.Join(names, " ")
}

// nearest returns the token with the fewest edits from name, for an outbox of this kind.
func nearest(name string, kind event.Kind) string {
	best, least := "", -1
	for _, v := range vocabulary {
		if v.feature && kind != event.KindFeature {
			continue
		}
		if d := edlib.LevenshteinDistance(name, v.name); least < 0 || d < least {
			best, least = v.name, d
		}
	}
	return best
}
