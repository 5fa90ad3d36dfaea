// The live connection: one EventSource for all views, what it has sent lately, and the hook that renders it.
import { useEffect, useState } from "preact/hooks";
import { remember } from "./lists.js";

const historySpan = 3600_000; // ms, as in history.go
const silence = 15_000; // ms; the server sends a status every 2 s, or up to 8 s apart while PostgreSQL or NATS do not answer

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

let source;
let heard = 0;

function lose(state) {
  live.link = state;
  live.lostSince ??= new Date().toISOString();
  changed();
}

function connect() {
  source?.close();
  heard = Date.now();
  source = new EventSource("api/live");
  const on = (name, f) =>
    source.addEventListener(name, (message) => {
      heard = Date.now();
      live.link = "open";
      live.lostSince = null;
      f(JSON.parse(message.data));
      changed();
    });
  on("hello", (hello) => (live.hello = hello));
  on("history", (history) => (live.history = history));
  on("status", addStatus);
  on("events", addEvents);
  source.onerror = async () => {
    lose("lost");
    if (source.readyState !== EventSource.CLOSED) return; // the browser connects again
    const answer = await fetch("./", { method: "HEAD" }).catch(() => null);
    if (answer?.status === 403) lose("refused");
  };
}

export function start() {
  connect();
  setInterval(() => {
    if (Date.now() - heard < silence) return;
    lose(live.link === "refused" ? "refused" : "lost");
    connect();
  }, 2000);
}
