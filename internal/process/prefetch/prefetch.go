// Package prefetch asks the processor to load memory into its cache before it is needed.
//
// Thousands of rows are on their way at once. So each step finds a row outside the cache, and would wait for its struct, then for its
// headers, then for its payload. A prefetch lets these loads overlap with the work on earlier rows, which saves a few percent of the
// CPU time of a backlog. It is only a hint: it never faults, and changes no result. It does nothing except on amd64.
package prefetch

import (
	"unsafe"

	"github.com/tidegate-cdc/tidegate/event"
)

// most bounds a prefetch, in bytes. The processor continues a long sequential read by itself.
const most = 2048

// Value prefetches what p points to. p may be nil.
func Value[T any](p *T) {
	if p != nil {
		load(unsafe.Pointer(p), min(unsafe.Sizeof(*p), most))
	}
}

// Slice prefetches the elements of s.
func Slice[T any](s []T) {
	if len(s) > 0 {
		load(unsafe.Pointer(&s[0]), min(uintptr(len(s))*unsafe.Sizeof(s[0]), most))
	}
}

// Message prefetches what sending m reads.
func Message(m *event.Message) {
	const usualText = 256 // the router makes the subject and the header values parts of one string, about this long
	Slice(m.Headers)
	if m.Subject != "" {
		load(unsafe.Pointer(unsafe.StringData(m.Subject)), usualText)
	}
	Slice(m.Body)
}
