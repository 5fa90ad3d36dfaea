package doctor

import (
	"bytes"
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/process/errkind"
	"github.com/tidegate-cdc/tidegate/internal/text/screen"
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
	refusal := func() error { return errkind.OnTable("public.t", errors.New("refused")) }
	for name, c := range map[string]struct {
		err  error
		want []Kind
	}{
		"advice":              {refusal(), []Kind{Do}},
		"SQL":                 {errkind.FixIsSQL.Mark(refusal()), []Kind{SQL, SQL}},
		"no replica identity": {errkind.NoReplicaIdentity.Mark(refusal()), []Kind{Do, SQL}},
	} {
		var got []Kind
		for _, s := range followingFix(c.err, "SELECT 1; SELECT 2") {
			got = append(got, s.Kind)
		}
		if !slices.Equal(got, c.want) {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}

func TestMissingColumnIsTracedToItsKey(t *testing.T) {
	_, err := (&event.Table{Name: "public.t", Kind: event.KindEvent}).BindColumns(nil)
	if schema, is := errors.AsType[*event.SchemaError](err); !is || missingPart(schema) != "id" {
		t.Errorf("%v is not traced to id", err)
	}
}
