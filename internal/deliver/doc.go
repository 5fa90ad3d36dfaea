// Package deliver posts the events of an inbox to an application, for tidegate deliver and examples/http.
//
// It promises that 2xx means done, that an event is never dropped, that a failing event delays only its aggregate, and that an outage
// uses up no attempts. The inbox keeps the order and the state. This package decides when an event is sent, and what an answer means.
//
// A request is accepted (2xx), refused (401, 403, 429, 503, a redirect), broken (a lost connection, 502, or late: a timeout, 504), or
// rejected (any other status, such as 400 or 500). After a failure, the event does one of three things:
//
//   - It waits, and is sent again. If nothing else is accepted either, the operator sees that all events wait for the application.
//   - It is reported as failing, in the inbox's table, and is sent again.
//   - It is reported, and also uses up an attempt. After the last attempt, it waits for the operator.
//
// # Rule 1: the probe says whether the application is up (probe.go)
//
// The probe is a GET. It follows each rejected or broken request, and refusals that last. Up means 2xx, or the usual status and content
// type. An answer becomes usual if it was seen before and after an accepted request. Silence, 429 and 5xx other than 501 never do.
// Until an answer is usual, each that could become so means up, unless there is a health path.
//
// An outage begins if a request gets no connection, or if it fails and the probe finds the application down. One event at a time is
// then sent as a trial, and the others stay where they are. A good probe ends the outage, and so does any acceptance.
//
// # Rule 2: a failure is the event's own only with evidence (blame.go)
//
//   - A rejection uses up an attempt if the application was up before and after it.
//   - A broken request makes its event a suspect, which is reported unless the application is down or overloaded. A further break is
//     its own if no outage was known when it was sent, and no other suspect was sent beside it. From the second such break on, each
//     uses up an attempt, also if the application has crashed.
//   - A refusal is the event's own if it repeats after another request was accepted, and no event that had got the same status was
//     just accepted, which would show a limit. The event then waits ever longer, and is reported after some minutes. Refusals never
//     use up attempts. A rejection or break without the evidence above is compared with other events in the same way.
//
// Every other failure is the application's, and its event waits. If the application is up and refuses one event again and again, that
// event waits in the table, where an operator can discard it.
//
// # Rule 3: two controls protect the application (pause.go, window.go)
//
// The pause between requests grows while the failures are the application's. An acceptance ends it, or under a limit shortens it.
//
// The window is how many requests may be under way. It starts at --workers, which is its maximum. It halves when a request is late and
// no later one was accepted meanwhile, because that suggests a queue in the application. It grows with each acceptance. It opens again
// if a request is late although it ran alone.
//
// # Rule 4: each kind of event has a queue, and the queues share the window (scheduler.go)
//
// The kinds are fresh events, those that the application has postponed, retries after a failure of their own, and suspects. The queues
// take turns, and events that keep failing get the smaller part. Suspects start with one place in the window, and so do retries while
// other events flow. They gain places as they are accepted. After a suspect has crashed or blocked the application, suspects with a
// break of their own leave it to the other events for a while.
package deliver
