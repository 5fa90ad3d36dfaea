package explain

// noteDue says so if a pending row waits for its time. A parked row whose retry was requested has the state waiting too.
func (e *explaining) noteDue() {
	if e.dueAt == "" || !e.pending {
		return
	}
	text := "it is not due until " + e.dueAt + " (column " + e.outbox.Config.Due + ")"
	if e.out.State == StateWaiting {
		e.out.Detail = text
	} else {
		e.out.Notes = append(e.out.Notes, text)
	}
}
