package testkit

import (
	"fmt"
	"os"
	"runtime"
	"time"
)

// Patience returns how long to wait for what takes at most timeout on an idle machine. Each process gets only a share of a core while
// more of them run than there are cores, so the time grows with the load. Without /proc, it is timeout.
func Patience(timeout time.Duration) time.Duration {
	const mostStretch = 6
	text, _ := os.ReadFile("/proc/loadavg")
	var load float64
	_, _ = fmt.Sscan(string(text), &load)
	return time.Duration(float64(timeout) * min(max(load/float64(runtime.NumCPU()), 1), mostStretch))
}
