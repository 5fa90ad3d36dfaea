package source

import (
	"github.com/tidegate-cdc/tidegate/internal/geo/lookup"
	"github.com/tidegate-cdc/tidegate/internal/process/exitcode"
	"github.com/tidegate-cdc/tidegate/publish"
)

// GeometryLimit returns the most bytes that a geometry may take in a message to a stream, which may be nil.
func (o *Outbox) GeometryLimit(stream *publish.Stream, maxPayload int) int {
	if stream != nil && stream.MaxMsgSize > 0 {
		maxPayload = min(maxPayload, stream.MaxMsgSize)
	}
	return maxPayload - min(o.BodyOverhead, maxPayload/2)
}

// NewLookup returns the look-up of geometries, nil if no outbox is of kind feature. It limits geometries to what fits into a message of the
// outbox's stream and of the NATS server, whose max_payload is given.
func (s *Source) NewLookup(maxPayload int) (l *lookup.Lookup, err error) {
	for _, o := range s.All() {
		if o.Places == nil {
			continue
		}
		o.Places.MaxBytes = o.GeometryLimit(o.Stream, maxPayload)
		if l != nil {
			continue
		}
		if l, err = lookup.NewWithLogin(s.Config.Postgres.Lookup(), s.Config.Postgres.LookupURL, s.Config.Login, s.Log); err != nil {
			return nil, &exitcode.Error{Code: exitcode.Usage, Err: err, Hint: "check postgres.lookup_url"}
		}
	}
	return l, nil
}
