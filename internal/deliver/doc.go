// Package deliver posts the events of an inbox to an application, for tidegate deliver.
//
// It promises that an event is never dropped, that a failing event delays only its aggregate, and that an outage
// uses up no attempts. The inbox keeps the order and the state. This package decides when an event is sent, and what an answer means.
//
// A request is accepted (2xx), refused (401, 403, 429, 503, a redirect), broken (a lost connection, 502, a timeout, 504), or rejected
// (any other status, such as 400 or 500). The code calls a timeout or 504 late. An event whose 2xx has a web page is refused, and one
// whose 2xx has a fatal error of PHP is rejected. After a failure, the event has one of three fates:
//
//   - It waits, and is sent again. If all events do, the log, /status and a metric say that they wait for the application.
//   - It is reported as failing: it is stored in the inbox's table with a reason, and is sent again.
//   - It is reported, and also uses up an attempt. After the last attempt, only an operator has it sent again.
//
// # Rule 1: the probe says whether the application is up (probe.go)
//
// The probe is a GET. It precedes the first request. It follows each rejected or broken one, and seconds of nothing but refusals.
// The application is up if the probe gets 2xx, or the usual answer: a status and content type that it has got both before and after
// an accepted request. Silence, 429 and 5xx other than 501 never become usual. While no answer is usual yet, every other one means up,
// but --health-path must get 2xx.
//
// An outage begins if a request gets no connection, or if it fails and the probe finds the application down. The events then take
// turns as a trial, one at a time, and none moves to the table. A good probe ends the outage, and so does any acceptance.
//
// # Rule 2: a failure is the event's own only with evidence (blame.go)
//
//   - A rejection uses up an attempt if nothing spoke for an outage before it, and the probe after it is good.
//   - A broken request makes its event a suspect. That is reported, unless the application is down, or so overloaded that accepted
//     requests need half of the timeout. A suspect's break is its own if it was no trial, and no other suspect ran at the same time.
//     The first such break is excused. So an event that hangs or crashes the application uses up attempts from its third request on.
//   - A refusal is the event's own if it repeats although another request was accepted in between. The exception is a rate limit,
//     which shows when events get the same status and are then accepted. An event with refusals of its own is sent ever more rarely,
//     and is reported after some minutes. Refusals never use up attempts.
//   - A rejection or break that lacks its evidence is treated like a refusal: it can be reported, but uses up no attempt.
//
// The evidence can mislead. If every POST fails while the probe is good, or an outage ends before a probe has seen it, events use up
// attempts. If the probe gets 5xx although the application works, a bad event looks like an outage until another is accepted.
// Events that crash the application are found one at a time, and a good one that is under way during three crashes can use up an attempt.
//
// Every other failure is the application's. If the application is up and keeps refusing the only events that there are, they move to
// the table without being reported. An operator can discard them there.
//
// # Rule 3: two controls protect the application (pause.go, window.go)
//
// The pause between requests grows while the failures are the application's. An acceptance ends the pause. If a rate limit has shown,
// an acceptance only shortens it.
//
// The window is how many requests may be under way. It starts at its maximum, --workers. If requests time out and no newer one has
// overtaken them, they have probably waited in the application's queue, and the window halves. A quick acceptance adds one place, and
// a slow one a fraction. If a request times out although it ran alone, the window was not the cause, and it opens again.
//
// # Rule 4: each kind of event has a queue, and the queues share the window (scheduler.go)
//
// There are fresh events, postponed ones (the failure was the application's), retries (it was their own), and suspects. The queues
// take turns, and one whose events keep failing gets fewer. All suspects share one place in the window, and each accepted suspect adds
// a place. While other events flow, the same holds for retries. After a suspect has stopped the application, suspects with a break of
// their own wait a few times as long, unless there is nothing else to send.
package deliver
