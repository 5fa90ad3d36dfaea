// Tests of src/lists.js. TestListsOfThePageKeepTheOrderOfTheStreams runs them.
import assert from "node:assert/strict";
import test from "node:test";
import { follow, keyOf, newTail, remember } from "./src/lists.js";

// newPage returns the lists of a page. receive reports whether the view has left events out.
function newPage(matches = () => true) {
  const recent = { events: [], features: [] };
  const tail = newTail();
  const receive = (events) => {
    remember(recent, structuredClone(events));
    return follow(tail, recent.events, matches);
  };
  return { recent, tail, receive };
}

// eventAt returns an event with its time as Go writes it, without zeros at the end. n is its place in the true order.
function eventAt(n, ms, stream, seq, more) {
  return { n, stream, seq, after: seq - 1, stored_at: new Date(ms).toISOString().replace(/\.?0*Z/, "Z"), point: [13, 52], ...more };
}

const numbers = (list) => list.map((e) => e.n);
const newest = (all, most) => [...all].sort((a, b) => b - a).slice(0, most);

test("drawn arrivals, with samples and reconnects, leave each list in order", () => {
  for (let seed = 1; seed <= 4; seed++) {
    let state = seed * 7919;
    const draw = (n) => (state = (state * 48271) % 2147483647) % n;
    const bursts = seed % 2 === 0;
    const { recent, tail, receive } = newPage();
    const stored = [];
    const sent = new Set();
    const seqs = { A: 0, B: 0 };
    let ms = 0;

    while (stored.length < 900) {
      const from = stored.length;
      for (let i = bursts && draw(10) === 0 ? 80 : 1 + draw(10); i > 0; i--) {
        const stream = draw(2) ? "A" : "B";
        stored.push(eventAt(stored.length, (ms += [1, 10, 50][draw(3)]), stream, ++seqs[stream]));
      }
      const batch = draw(4) === 0 ? stored.slice(-100) : stored.slice(from).slice(-50);
      for (const e of batch) sent.add(e.n);
      const cut = receive(batch);

      assert.deepEqual(numbers(recent.events), newest(sent, 500), `seed ${seed}`);
      assert.deepEqual(numbers(recent.features), newest(sent, 500), `seed ${seed}`);
      assert.deepEqual(numbers(tail.list), newest(bursts ? new Set(numbers(tail.list)) : sent, 200), `seed ${seed}`);
      assert.equal(tail.list[0].n, stored.length - 1, `seed ${seed}`);
      assert.ok(bursts || !cut, `seed ${seed}: called a sample`);
      for (const e of tail.list) {
        const previous = tail.list.find((other) => other.stream === e.stream && other.seq < e.seq);
        const lacking = previous ? e.seq - previous.seq - 1 : 0;
        assert.equal(tail.gaps.get(keyOf(e)) ?? 0, lacking, `seed ${seed}: the gap below ${keyOf(e)}`);
      }
    }
  }
});

test("the events of a recreated stream replace those with their sequences", () => {
  const { recent, tail, receive } = newPage();
  receive([eventAt(1, 10, "A", 1), eventAt(2, 20, "B", 1), eventAt(3, 30, "A", 2)]);
  receive([eventAt(4, 40, "A", 1)]);
  for (const list of [recent.events, recent.features, tail.list]) assert.deepEqual(numbers(list), [4, 2]);
});

test("events that do not match, and messages of others, are no gap", () => {
  const { tail, receive } = newPage((e) => e.n !== 2);
  receive([eventAt(1, 10, "A", 1), eventAt(2, 20, "A", 2), eventAt(3, 30, "A", 7, { after: 2 })]);
  receive([eventAt(4, 40, "A", 10)]);
  assert.deepEqual([...tail.gaps], [["A/10", 2]]);
});

test("a recreated stream has gaps of its own", () => {
  const { tail, receive } = newPage();
  receive([eventAt(1, 10, "A", 9, { after: 0 })]);
  receive([eventAt(2, 20, "A", 1)]);
  receive([eventAt(3, 30, "A", 5)]);
  assert.deepEqual([...tail.gaps], [["A/5", 3]]);
});

test("a clock that goes back does not change the order of a stream", () => {
  const { tail, receive } = newPage();
  receive([eventAt(1, 5000, "A", 1)]);
  receive([eventAt(2, 10, "A", 2)]);
  assert.deepEqual(numbers(tail.list), [2, 1]);
});

test("a row that arrives after its truncation is not on the map", () => {
  const { recent, receive } = newPage();
  const table = "public.piers";
  receive([eventAt(2, 20, "A", 2, { table, marker: "truncated", point: null }), eventAt(3, 30, "A", 3, { table })]);
  receive([eventAt(1, 10, "A", 1, { table })]);
  assert.deepEqual(numbers(recent.features), [3]);
});

test("a view that opens on many events does not call itself a sample", () => {
  const events = Array.from({ length: 300 }, (_, i) => eventAt(300 - i, 300 - i, "A", 300 - i));
  const all = () => true;
  assert.equal(follow(newTail(), events, all), false);
});
