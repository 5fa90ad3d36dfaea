package testkit

// HasDeadLink reports whether nothing passes any more on one of the connections.
func (p *Proxy) HasDeadLink() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	for l := range p.links {
		if l.isDead() {
			return true
		}
	}
	return false
}
