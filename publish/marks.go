package publish

import "github.com/tidegate-cdc/tidegate/internal/process/errkind"

// marks lets an error carry kinds, and exports nothing.
type marks = errkind.Marks //nolint:unused // errors embed it
