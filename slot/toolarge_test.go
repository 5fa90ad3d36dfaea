package slot

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/tidegate-cdc/tidegate/internal/pg/wire"
)

// oversizeLog keeps the errors about oversized rows.
type oversizeLog struct {
	counter
	seen []*TooLargeError
}

func (o *oversizeLog) Oversize(e *TooLargeError) error {
	o.seen = append(o.seen, e)
	return nil
}

func TestOversizedChangesAreReportedWithTheStartOfTheirNewRow(t *testing.T) {
	const oid, two, one = uint32(16400), uint16(2), uint32(1)
	large := strings.Repeat("x", 300<<10)
	var w wal
	w.relation()
	w.put(1, "I", oid, "N", two, "t", one, "1", "t", uint32(len(large)), large)
	w.put(2, "U", oid, "N", two, "t", one, "2", "t", uint32(len(large)), large)
	w.put(3, "U", oid, "K", two, "t", one, "3", "n", "N", two, "t", one, "4", "t", uint32(len(large)), large)
	w.put(4, "D", oid, "O", two, "t", one, "5", "t", uint32(len(large)), large)

	s, h := offline(t), &oversizeLog{}
	s.cfg.MaxRow, s.frames = 1024, wire.NewReader(1024)
	err := s.replay(&w, h)
	var got []string
	for _, e := range h.seen {
		id, _ := e.Column("id")
		got = append(got, fmt.Sprintf("id=%s update=%v", id, e.Update))
	}
	if want := []string{"id=1 update=false", "id=2 update=true", "id= update=true"}; err != nil || !slices.Equal(got, want) {
		t.Errorf("got %q, want %q; error %v", got, want, err)
	}
}
