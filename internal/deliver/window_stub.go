package deliver

// Window returns how many requests may be under way now.
func (d *Delivery) Window() int { return d.app.workers }
