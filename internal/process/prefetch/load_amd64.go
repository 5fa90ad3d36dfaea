package prefetch

import "unsafe"

// load prefetches the cache lines of size bytes from p on.
//
//go:noescape
func load(p unsafe.Pointer, size uintptr)
