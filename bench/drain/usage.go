package main

import (
	"fmt"
	"os"
	"strconv"
	"strings"
	"time"
)

// clockTicks is the number of CPU time units in a second in /proc: 100 on every Linux that Go supports.
const clockTicks = 100

// cpuSeconds returns the CPU time that a process has used so far, or 0 if there is no /proc or the process has ended.
func cpuSeconds(pid int) float64 { return statSeconds(pid, 11, 12) }

// endedChildrenSeconds is cpuSeconds for the children of a process that have ended.
func endedChildrenSeconds(pid int) float64 { return statSeconds(pid, 13, 14) }

// statSeconds adds two fields of /proc/PID/stat, which are counted from the one after the name.
func statSeconds(pid, user, system int) float64 {
	text, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	if err != nil {
		return 0
	}
	_, rest, _ := strings.Cut(string(text), ") ") // the process name before it may contain spaces
	fields := strings.Fields(rest)
	if len(fields) <= system {
		return 0
	}
	u, _ := strconv.ParseFloat(fields[user], 64)
	s, _ := strconv.ParseFloat(fields[system], 64)
	return (u + s) / clockTicks
}

// peakBytes returns the peak memory of a process, or 0 if it is unknown.
func peakBytes(pid int) int64 {
	text, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
	if err != nil {
		return 0
	}
	for line := range strings.Lines(string(text)) {
		if value, ok := strings.CutPrefix(line, "VmHWM:"); ok {
			kib, _ := strconv.ParseInt(strings.TrimSuffix(strings.TrimSpace(value), " kB"), 10, 64)
			return kib << 10
		}
	}
	return 0
}

// usage samples processes that may end before they can be queried, and keeps their last CPU time and peak memory.
type usage struct {
	pids []int
	from float64
	cpu  float64
	peak int64
}

// follow counts CPU time from now on.
func follow(pids ...int) *usage {
	u := followWhole(pids...)
	u.from, u.cpu = u.cpu, 0
	return u
}

// followWhole counts CPU time from the start of the process.
func followWhole(pids ...int) *usage {
	u := &usage{pids: pids}
	u.look()
	return u
}

// look takes a sample.
func (u *usage) look() {
	var cpu float64
	var peak int64
	for _, pid := range u.pids {
		cpu += cpuSeconds(pid)
		peak += peakBytes(pid)
	}
	if cpu > 0 {
		u.cpu = cpu - u.from
	}
	u.peak = max(u.peak, peak)
}

// lookInterval is how often processes are sampled. What they use after the last sample is not counted.
const lookInterval = 10 * time.Millisecond
