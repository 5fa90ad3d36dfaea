package main

import (
	"bytes"
	"testing"

	"github.com/tidegate-cdc/tidegate/internal/operate/maintain"
	"github.com/tidegate-cdc/tidegate/internal/text/screen"
)

func TestMaintainReportsDroppedPartitionsAndUnknownSizes(t *testing.T) {
	for _, c := range []struct {
		result maintain.Result
		dryRun bool
		want   []string
	}{
		{maintain.Result{Table: "t", Dropped: []string{"a"}}, false, []string{"Deleted 1 partition, older", "t: deleted 1 partition"}},
		{maintain.Result{Dropped: []string{"a"}}, true, []string{"1 partition would be deleted", "deletes it"}},
		{maintain.Result{Dropped: []string{"a", "b"}, Deleted: 1}, true, []string{"1 published row and 2 partitions would be", "deletes them"}},
		{maintain.Result{SizeUnknown: true}, false, []string{"No row was deleted", "size  unknown"}},
	} {
		var text bytes.Buffer
		out, _, _ := screen.New(&text, &text)
		printMaintained(out, []*maintain.Result{&c.result}, nil, c.dryRun, true)
		wantAll(t, text.String(), c.want)
	}
}
