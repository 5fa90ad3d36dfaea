package missing

// Unread returns how many rows of the first table the server has only counted.
func (f *Found) Unread() int64 { return f.sides[0].unread.rows }
