// The lists of recent events: all of them, those on the map, and those that a view shows. Each has the newest event first, whatever the order of
// arrival: after a reconnect the last events come again, among them older ones that a sample had left out.

const maxEvents = 500;
export const shownRows = 200;
const newRows = 12; // at once: more cannot be read, and would keep the browser busy

export const keyOf = (e) => `${e.stream}/${e.seq}`;

// timeOf returns a text that sorts by the time of storage. With its Z, "00.1Z" would come after "00.12Z".
const timeOf = (e) => e.stored_at.slice(0, -1);

// isGone reports whether a stream no longer has a known event. It has given a later one the same or a lower sequence, so it was recreated or restored.
const isGone = (known, e) => known.stream === e.stream && known.seq >= e.seq && timeOf(known) < timeOf(e);

// inOrder sorts events. The times decide only how streams take turns. Within a stream the sequence decides, because a clock can go back.
function inOrder(events) {
  const streams = new Map(events.map((e) => [e.stream, []]));
  for (const e of [...events].sort((a, b) => a.seq - b.seq)) streams.get(e.stream).push(e);
  const byTime = [...events].sort((a, b) => (timeOf(a) < timeOf(b)) - (timeOf(a) > timeOf(b)));
  return byTime.map((e) => streams.get(e.stream).pop());
}

// unknownTo returns the events that a list does not have.
function unknownTo(list, events) {
  const times = new Map(list.map((e) => [keyOf(e), e.stored_at]));
  return events.filter((e) => times.get(keyOf(e)) !== e.stored_at);
}

// merged returns the newest events of a list and of others.
function merged(list, others, most) {
  const fresh = unknownTo(list, others);
  if (!fresh.length) return list;
  return inOrder([...fresh, ...list.filter((known) => !fresh.some((e) => isGone(known, e)))]).slice(0, most);
}

// remember adds events to recent.events, and those with a place to recent.features. It returns how many were new.
export function remember(recent, events) {
  const fresh = unknownTo(recent.events, events);
  recent.events = merged(recent.events, fresh, maxEvents);

  const placed = fresh.filter((e) => e.point || e.previous);
  const truncations = recent.events.filter((e) => e.marker === "truncated");
  const isTruncated = (e) => truncations.some(({ table, seq }) => e.table === table && e.seq < seq);
  recent.features = merged(recent.features, placed, maxEvents).filter((e) => !isTruncated(e));
  return fresh.length;
}

// A run is a part of a stream, from after to seq, in which a list lacks no event that matches. An event is a run too.
const maxRuns = 1000;

// joined returns the newest runs, with those that touch as one.
function joined(runs, events) {
  const kept = runs.filter((run) => !events.some((e) => isGone(run, e)));
  const added = events.map(({ stream, after = 0, seq, stored_at }) => ({ stream, after, seq, stored_at }));
  const all = [];
  for (const run of [...kept, ...added].sort((a, b) => a.stream.localeCompare(b.stream) || a.after - b.after)) {
    const last = all.at(-1);
    if (last?.stream !== run.stream || last.seq < run.after) all.push(run);
    else if (last.seq < run.seq) all[all.length - 1] = { ...run, after: last.after };
  }
  return inOrder(all).slice(0, maxRuns);
}

// gapsIn returns, by an event's key, how many events the list may lack between that one and the previous one of its stream.
function gapsIn(list, runs) {
  const gaps = new Map();
  const previous = new Map();
  for (const e of [...list].reverse()) {
    const from = previous.get(e.stream) ?? e.seq;
    const overlap = (run) => (run.stream === e.stream ? Math.max(0, Math.min(run.seq, e.seq) - Math.max(run.after, from)) : 0);
    const lacking = runs.reduce((rest, run) => rest - overlap(run), e.seq - from);
    if (lacking > 0) gaps.set(keyOf(e), lacking);
    previous.set(e.stream, e.seq);
  }
  return gaps;
}

export const newTail = () => ({ seen: [], list: [], runs: [], gaps: new Map() });

// follow adds to tail.list the events that match, and that were not in tail.seen. So one that has left the list, or was left out, does not return.
// It reports whether it has left any out. tail.gaps says where it or the server has done so.
export function follow(tail, events, matches) {
  const fresh = unknownTo(tail.seen, events);
  const matching = fresh.filter(matches);
  const most = tail.list.length ? newRows : shownRows;
  const leftOut = new Set(matching.slice(most));
  const examined = fresh.filter((e) => !leftOut.has(e));
  const cut = tail.seen.length > 0 && leftOut.size > 0; // the first look fills the list with the past
  tail.list = merged(tail.list, matching.slice(0, most), shownRows);
  tail.runs = joined(tail.runs, examined);
  tail.gaps = gapsIn(tail.list, tail.runs);
  tail.seen = events;
  return cut;
}
