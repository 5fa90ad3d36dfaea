package slot

import (
	"fmt"
	"testing"

	"github.com/tidegate-cdc/tidegate/internal/pg/charset"
)

func TestNamesAndBothRowsAreConvertedOnce(t *testing.T) {
	const oid, text, one = uint32(9), uint32(25), uint32(1)
	s := offline(t)
	s.charset = charset.Named("WIN1252")
	for _, column := range []string{"a", "a", "b"} {
		var w wal
		w.put(0, "R", oid, "\xe4\x00\xf6\x00d", uint16(1), "\x01\xfc"+column+"\x00", text, one)
		w.put(1, "U", oid, "K", uint16(1), "t", one, "\xe9", "N", uint16(1), "t", one, "\x80")
		err := s.replay(&w, &counter{})
		if err != nil {
			t.Fatal(err)
		}

		r := s.msg.Relation
		got := fmt.Sprintf("%s.%s.%s: %s to %s", r.Namespace, r.Name, r.Columns[0].Name, s.msg.Old[0].Data, s.msg.New[0].Data)
		if want := "ä.ö.ü" + column + ": é to €"; got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
