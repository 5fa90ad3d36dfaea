package health

// Cause returns the name that ReportCause has given to the problem's cause, or "". Other processes do not receive it.
func (p Problem) Cause() string { return p.cause }
