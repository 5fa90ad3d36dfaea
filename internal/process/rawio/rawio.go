// Package rawio reads and writes TCP connections without announcing each system call to Go's scheduler.
//
// Package net announces each read and write as a call that may block. In a process that was idle, this wakes the runtime's monitor
// thread, which then looks every 20 µs whether the call has returned. A bridge that keeps up is idle before each row and before each
// acknowledgement, so that thread causes half of its context switches. Go's sockets never block, and need no monitor.
//
// Waiting, deadlines and Close remain the work of package net, and the errors are the same. The package does nothing except on Linux. It
// does nothing with the race detector either, which takes the calls of package net for synchronization.
package rawio
