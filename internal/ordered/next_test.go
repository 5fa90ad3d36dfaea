package ordered

import "time"

// Next returns the time at which Tick will next have something to do. It returns the zero time if no timeout or retry
// is pending, so that only an acknowledgement or another call can change anything.
func (p *Publisher) Next() time.Time {
	if p.uncertain != "" {
		return time.Time{}
	}
	var next time.Time
	if r := p.inFlight.first; r != nil {
		next = r.sentAt.Add(p.opts.AckTimeout)
	}
	consider := func(due time.Time) {
		if !due.IsZero() && (next.IsZero() || due.Before(next)) {
			next = due
		}
	}
	for _, d := range p.tracker.streams {
		if d.retry.first != nil && d.inFlight < d.window.size && p.inFlight.rows < p.opts.MaxInFlight {
			consider(d.window.notBefore)
		}
	}
	if p.noConsumer.first != nil {
		consider(p.releaseAt)
	}
	return next
}
