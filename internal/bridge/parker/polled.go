package parker

import (
	"context"
	"math"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/bridge/inflight"
	"github.com/tidegate-cdc/tidegate/internal/bridge/instance"
	"github.com/tidegate-cdc/tidegate/internal/parking"
	"github.com/tidegate-cdc/tidegate/publish"
)

// ReadRequested reads the rows with the keys of a request from their table. If a row is nil, refused has the reason.
func ReadRequested(ctx context.Context, r *instance.Resources, a *parking.Request, keys []string) (rows []*inflight.Row, refused []string, err error) {
	return resources{r}.readRequested(ctx, a, keys)
}

// RemoveOld removes entries of a polling source from the bucket that are not needed any more. Instances follow the bucket, so released
// rows stay for a while.
func RemoveOld(ctx context.Context, r *instance.Resources) error {
	return resources{r}.removeOld(ctx, &publish.Checkpoint{Parked: publish.Parked{Upto: math.MaxUint64}}, time.Now())
}
