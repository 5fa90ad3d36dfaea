package doctor

import (
	"bytes"
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/text/screen"
	"github.com/tidegate-cdc/tidegate/slot"
)

func TestChecksThatWaitForTheSameThingShareALine(t *testing.T) {
	var text bytes.Buffer
	out, _, _ := screen.New(&text, &text)
	Print(out, []Finding{notChecked("the cause"), notChecked("the cause")}, false)
	if n := strings.Count(text.String(), "the cause"); n != 1 {
		t.Errorf("%d lines:\n%s", n, &text)
	}
}

func TestStepsFollowTheKindOfARefusal(t *testing.T) {
	for name, c := range map[string]struct {
		err  slot.RefusedError
		want []Kind
	}{
		"advice":              {slot.RefusedError{}, []Kind{Do}},
		"SQL":                 {slot.RefusedError{FixIsSQL: true}, []Kind{SQL, SQL}},
		"no replica identity": {slot.RefusedError{NoReplicaIdentity: true}, []Kind{Do, SQL}},
	} {
		var got []Kind
		c.err.Table, c.err.Fix = "public.t", "SELECT 1; SELECT 2"
		for _, s := range followingFix(&c.err) {
			got = append(got, s.Kind)
		}
		if !slices.Equal(got, c.want) {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}

func TestMissingColumnIsTracedToItsKey(t *testing.T) {
	_, err := (&event.Table{Name: "public.t", Kind: event.KindEvent}).BindColumns(nil)
	if schema, is := errors.AsType[*event.SchemaError](err); !is || schema.MissingPart != "id" {
		t.Errorf("%v is not traced to id", err)
	}
}
