package inbox

import "time"

// reportStall reports work that takes clearly longer than Config.Timeout, again and again until done is called. report runs on another
// goroutine, and the work counts in Stats.Stalled meanwhile. Call done exactly once. No report follows it.
func (c *Consumer) reportStall(report func()) (done func()) {
	finished, reported := make(chan struct{}), make(chan struct{})
	timer := time.AfterFunc(c.cfg.Timeout+c.beat, func() { // a handler that heeds its context has returned by then
		defer close(reported)
		c.stats.stalled.Add(1)
		defer c.stats.stalled.Add(-1)
		for {
			report()
			select {
			case <-finished:
				return
			case <-time.After(time.Minute):
			}
		}
	})
	return func() {
		if !timer.Stop() {
			close(finished)
			<-reported
		}
	}
}
