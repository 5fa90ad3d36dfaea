package inbox

import (
	"context"
	"strings"

	"go.opentelemetry.io/otel/propagation"
)

// Context returns ctx with the producer's span as OpenTelemetry's remote parent, or ctx itself if the event has no valid header
// traceparent. A handler of single events gets this context already.
func (e *Event) Context(ctx context.Context) context.Context {
	carrier := propagation.MapCarrier{}
	for name, values := range e.Header {
		for _, key := range [...]string{"traceparent", "tracestate"} {
			// The exact name takes precedence over other spellings.
			if name == key || (carrier[key] == "" && strings.EqualFold(name, key)) {
				carrier[key] = strings.Join(values, ",")
			}
		}
	}
	return propagation.TraceContext{}.Extract(ctx, carrier)
}
