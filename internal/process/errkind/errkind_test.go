package errkind

import (
	"errors"
	"fmt"
	"io/fs"
	"testing"
)

func TestMarksAddToAnErrorAndHideNothing(t *testing.T) {
	cause := &fs.PathError{Op: "open", Path: "x", Err: fs.ErrNotExist}
	marked := FixIsSQL.Mark(OnTable("public.t", NoPostGIS.Mark(cause)))
	err := errors.Join(Purged.Mark(fs.ErrClosed), fmt.Errorf("start: %w", marked))
	if found, _ := errors.AsType[*fs.PathError](err); found != cause || marked.Error() != cause.Error() {
		t.Errorf("found %v in %q", found, marked)
	}
	if !Purged.Is(err) || !FixIsSQL.Is(err) || !NoPostGIS.Is(err) || Table(err) != "public.t" {
		t.Error("a mark is lost")
	}
	if SubjectMissing.Is(err) || Purged.Is(cause) || Purged.Is(nil) || Table(cause) != "" {
		t.Error("a mark is invented")
	}
}
