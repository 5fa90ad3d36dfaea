package poller

import (
	"errors"
	"testing"
)

// Each further try could store the rows again whose mark was refused.
func TestAFinalSetbackOutlastsWhatOtherWorkersFind(t *testing.T) {
	for name, then := range map[string]func(*setbacks, string){
		"a lock":        func(s *setbacks, table string) { s.lock(table, true, true) },
		"another error": func(s *setbacks, table string) { s.fail(table, errors.New("other"), false) },
		"a success":     (*setbacks).end,
	} {
		c, outbox := readyChores()
		c.setbacks.fail(outbox.Table.Name, errors.New("refused"), true)
		then(c.setbacks, outbox.Table.Name)
		if b, _ := c.setbacks.of(outbox); !b.final || !b.failed {
			t.Errorf("after %s, the setback is %+v", name, b)
		}
	}
}
