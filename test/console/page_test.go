package console_test

import (
	"fmt"
	"testing"

	"github.com/chromedp/chromedp"
)

// scene is a system, and a Chromium that is signed in to its console.
type scene struct {
	*system
	chromium *browser
}

// TestPage runs tests that share a bridge and a Chromium, because starting them takes longer than most of the tests. Each has its own
// tab and aggregates.
func TestPage(t *testing.T) {
	s := scene{newSystem(t), openBrowser(t, "about:blank")}
	for _, c := range []struct {
		name string
		test func(*testing.T, scene)
	}{
		{"ShowsAndCopiesTheStoredDigits", showsAndCopiesTheStoredDigits},
		{"NeverOffersToDiscardThePreviousRow", neverOffersToDiscardThePreviousRow},
		{"RefreshesAndDatesAnswers", refreshesAndDatesAnswers},
		{"FindsOnlyTheNamedAggregate", findsOnlyTheNamedAggregate},
		{"WorksInManyTabs", worksInManyTabs},
		{"OpensAnEventByKeyboard", opensAnEventByKeyboard},
		{"OpensAFeatureByKeyboard", opensAFeatureByKeyboard},
		{"KeepsFieldAndResultVisibleOnAPhone", keepsFieldAndResultVisibleOnAPhone},
		{"CutsALargeValue", cutsALargeValue},
		{"SaysThatAnAreaCannotBeRead", saysThatAnAreaCannotBeRead},
		{"ShowsTheTimeOfYesterdaysEvents", showsTheTimeOfYesterdaysEvents},
		{"MarksWhereEventsAreLeftOut", marksWhereEventsAreLeftOut},
		{"OpensFromALinkOfAnotherSite", opensFromALinkOfAnotherSite},
		{"GivesNothingToAnotherSite", givesNothingToAnotherSite},
		{"ListsParkedRowsAgainAfterAnOutage", listsParkedRowsAgainAfterAnOutage},
		{"AnswersASearchAfterAnOutage", answersASearchAfterAnOutage},
	} {
		t.Run(c.name, func(t *testing.T) { c.test(t, s) })
	}
}

// visit opens the console in a new tab. route is the part of its address from the #.
func (s scene) visit(t *testing.T, route string) *browser {
	t.Helper()
	return s.chromium.tab(t, s.address+route)
}

const (
	hasPanel     = "document.querySelector('.panel')"
	focusInPanel = "document.activeElement.closest('.panel')"
)

// panelShows returns the condition that the panel has a text.
func panelShows(text string) string {
	return fmt.Sprintf("%s?.innerText.includes(%q)", hasPanel, text)
}

// rowOf returns the expression for the first row of the list that has a cell with this text.
func rowOf(cell string) string {
	return fmt.Sprintf("[...document.querySelectorAll('.rows tbody tr')].find((row) => [...row.cells].some((c) => c.textContent === %q))", cell)
}

// clickRow clicks the link or button in the row that has a cell with this text.
func (b *browser) clickRow(cell string) {
	b.Helper()
	b.await(timeout, rowOf(cell))
	do(b, chromedp.Click(chromedp.JSPath(rowOf(cell)+".querySelector('a, button')")))
}

// want fails the test unless a condition holds in the page now.
func (b *browser) want(condition string) {
	b.Helper()
	if !b.eval(condition) {
		b.Errorf("false: %s; the page shows:\n%.3000s", condition, b.text())
	}
}
