package detect

import "github.com/tidegate-cdc/tidegate/internal/config"

// KeepSubject gives the outbox a template that may be in use, in place of the default. "" changes nothing.
func (f *Find) KeepSubject(template string) {
	if template == "" || template == config.DefaultSubject {
		return
	}
	f.Keys["subject"] = template
	f.note("The outbox may be published already, so it keeps the subject that it had. If you change that, change the filters of its consumers too.")
}

// NameDefaultSubject adds a note if the events get other subjects than those of the manual, which a consumer's filter may expect.
func (f *Find) NameDefaultSubject() {
	if chosen := f.Keys["subject"]; chosen == nil || chosen == config.DefaultSubject {
		return
	}
	text := `For subjects such as outbox.order.4711, which the examples expect, set subject: "` + config.DefaultSubject + `"`
	if f.lacksAggregate {
		text += ", and check columns.aggregate_type and columns.aggregate_id"
	}
	f.note(text + ".")
}
