package explain

// noteDue says so if a pending row waits for its time. A parked row whose retry was requested has the state waiting too.
func (x *explaining) noteDue() {
	if x.dueAt == "" || !x.pending {
		return
	}
	text := "it is not due until " + x.dueAt + " (column " + x.outbox.Config.Due + ")"
	if x.out.State == StateWaiting {
		x.out.Detail = text
	} else {
		x.out.Notes = append(x.out.Notes, text)
	}
}
