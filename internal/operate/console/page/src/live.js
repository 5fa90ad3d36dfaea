// What the server has sent lately, and the hook that renders it.
import { useEffect, useState } from "preact/hooks";
import { openFeed } from "./feed.ts";
import { remember } from "./lists.js";

const historySpan = 3600_000; // ms, as in history.go

export const live = {
  hello: null,
  status: null,
  link: "connecting", // open, lost, or refused: the cookie is missing or of another run
  lostSince: null,
  levelSince: null, // when the verdict's level changed; null if this page has not seen it change
  events: [], // the newest first; here is the time when each arrived in this page
  rate: null, // events per second
  arrived: 0, // events since the page was opened, with those that were not sent to it
  sampledAt: 0, // when the server last left events out
  features: [], // events that have a place, the newest first
  history: [], // the samples of the last hour, the oldest first: {at_ms, retained, rate, backlog}
};

const listeners = new Set();
let frame = 0;

// changed announces news.
export function changed() {
  frame ||= requestAnimationFrame(() => {
    frame = 0;
    for (const render of listeners) render();
  });
}

// useLive renders a component again after news, at most once a frame.
export function useLive() {
  const [, set] = useState(0);
  useEffect(() => {
    const render = () => set((n) => n + 1);
    listeners.add(render);
    return () => listeners.delete(render);
  }, []);
  return live;
}

// onNews calls f after news, at most once a frame, and returns the function that ends it.
export function onNews(f) {
  listeners.add(f);
  return () => listeners.delete(f);
}

// outage returns why new events may not appear, or null. A failure of one stream or outbox counts too.
export function outage() {
  if (live.link === "lost" || live.link === "refused") return "Interrupted: the console cannot be reached";
  if (!live.status) return "Connecting";
  const { level, title } = live.status.verdict;
  return level === "bad" ? `Needs attention: ${title}` : null;
}

// situation returns a text that changes when an outage begins or ends, or a row is parked or resolved.
export function situation() {
  const { verdict, postgres, bridge, nats } = live.status ?? {};
  return [verdict?.level, postgres?.up, bridge?.up, nats?.up, bridge?.parked, bridge?.parked_waiting].join();
}

// newsOf returns the news for an answer about some events: the situation, and the newest of them.
export const newsOf = (matches) => () => `${situation()} ${live.events.find(matches)?.stored_at}`;

function addEvents(batch) {
  const here = performance.now();
  const events = (batch.events ?? []).map((e) => ({ ...e, here }));
  live.arrived += remember(live, events) + (batch.skipped ?? 0);
  live.rate = batch.rate ?? live.rate;
  if (batch.skipped > 0) live.sampledAt = Date.now();
}

// takeRateOfStreams is for a polling bridge, which reports no rate. The console measures that of the streams while a page is open.
function takeRateOfStreams(status) {
  status.sample.rate = status.nats.up ? (live.rate ?? 0) : null; // no batch is sent while the streams stay empty
}

function addStatus(status) {
  const measured = live.status != null; // the first status comes before the first measurement
  if (live.hello.polls && measured) takeRateOfStreams(status);
  if (live.status && status.verdict.level !== live.status.verdict.level) live.levelSince = status.at;
  live.status = status;
  const now = status.sample.at_ms;
  live.history = [...live.history.filter((old) => old.at_ms >= now - historySpan && old.at_ms < now), status.sample];
}

// setHistory keeps the samples that the page has, because it may have measured their rate.
function setHistory(history) {
  const known = new Map(live.history.map((sample) => [sample.at_ms, sample]));
  live.history = history.map((sample) => known.get(sample.at_ms) ?? sample);
}

const receivers = { hello: (hello) => (live.hello = hello), history: setHistory, status: addStatus, events: addEvents };

function receive(name, data) {
  live.link = "open";
  live.lostSince = null;
  receivers[name](data);
  changed();
}

function lose(state) {
  live.link = state;
  live.lostSince ??= new Date().toISOString();
  changed();
}

export const start = () => openFeed(receive, lose);
