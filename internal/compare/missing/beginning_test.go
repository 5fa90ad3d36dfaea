package missing

import "testing"

func TestWhichRowsACommandSelectsWithoutAStart(t *testing.T) {
	for _, c := range []struct {
		name  string
		scope scope
		want  string
	}{
		{"verify selects the rows that a complete stream should have", scope{expected: "expected", begun: "begun"}, "((expected OR begun) OR gap)"},
		{"of a trimmed stream it selects those from the first message on", scope{expected: "false", begun: "begun"}, "((begun) OR gap)"},
		{"a recovery does not select a row for being expected", scope{recovery: true, expected: "expected", begun: "begun"}, "(begun OR gap)"},
		{"a limit of age does not apply to a gap", scope{expected: "true", begun: "true", recent: "recent"}, "(true AND (recent) OR gap)"},
	} {
		c.scope.certain = "gap"
		if got := c.scope.selects(); got != c.want {
			t.Errorf("%s: got %s, want %s", c.name, got, c.want)
		}
	}
}
