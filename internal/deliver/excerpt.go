package deliver

import (
	"math"
	"slices"
	"strings"

	"github.com/tidegate-cdc/tidegate/internal/text/short"
)

// maxExcerpt is how many characters of an answer are kept.
const maxExcerpt = 200

// excerpt returns the beginning of an answer as one line of plain text, without the secrets that an error page may repeat.
func excerpt(text string, secrets []string) string {
	// A secret that looks like markup would not survive gist in one piece.
	likeMarkup := slices.DeleteFunc(slices.Clone(secrets), func(secret string) bool { return !strings.ContainsAny(secret, "<>&") })
	text = hide(text, likeMarkup)

	text = hide(gist(text), secrets)
	return shortLine(hidePasswords(text))
}

// shortLine returns the beginning of a text as one line of printable characters.
func shortLine(text string) string {
	printable := short.Line(text, math.MaxInt)
	return short.Text(strings.Join(strings.Fields(printable), " "), maxExcerpt)
}
