package publish

import (
	"context"
	"slices"
	"testing"
	"time"
)

// A poller's restart waits in BeforeChange for about a second.
func TestAddingASubjectKeepsWhatOthersHaveChangedDuringTheWait(t *testing.T) {
	c, ctx := connect(t, startServer(t, nil)), testContext(t)
	ensure(t, c, StreamConfig{Name: "S"}, "old.*")
	stream, err := c.JetStream().Stream(ctx, "S")
	if err != nil {
		t.Fatal(err)
	}
	edit := func(ctx context.Context) error {
		config := stream.CachedInfo().Config
		config.Subjects, config.MaxAge = []string{"old.*", "other.*"}, time.Hour
		_, err := c.JetStream().UpdateStream(ctx, config)
		return err
	}

	ensure(t, c, StreamConfig{Name: "S", BeforeChange: edit}, "new.*")
	info, err := stream.Info(ctx)
	if err != nil {
		t.Fatal(err)
	}
	if got := info.Config; !slices.Equal(got.Subjects, []string{"old.*", "other.*", "new.*"}) || got.MaxAge != time.Hour {
		t.Errorf("the stream has the subjects %v and max_age %s", got.Subjects, got.MaxAge)
	}
}
