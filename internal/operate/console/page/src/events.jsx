// Events is a live tail of the streams, with filters, and answers "did my event go out?".
import { useMemo, useRef, useState } from "preact/hooks";
import { aggregate, EventDetail, Explain } from "./detail.jsx";
import { bytes, count, millis, rate } from "./format.js";
import { History, isAggregate } from "./history.jsx";
import { follow, keyOf, shownRows } from "./lists.js";
import { outage, useLive } from "./live.js";
import { Panel, Time } from "./parts.jsx";
import { link, setParams } from "./route.js";

const noMatch =
  "No recent event matches the filters. New ones appear here. Older events are searched only for an aggregate, such as order/1001.";

// matchSubject reports whether a subject matches a NATS filter, or contains a text without wildcards.
function matchSubject(filter, subject) {
  if (!/[*>]/.test(filter)) return subject.includes(filter);
  const tokens = subject.split(".");
  const wanted = filter.split(".");
  for (const [i, want] of wanted.entries()) {
    if (want === ">") return tokens.length > i;
    if (i >= tokens.length || (want !== "*" && want !== tokens[i])) return false;
  }
  return tokens.length === wanted.length;
}

function matcher({ q, subject, type, aggregate: of }) {
  const text = q?.toLowerCase();
  return (e) =>
    (!subject || matchSubject(subject, e.subject)) &&
    (!type || e.type?.toLowerCase().includes(type.toLowerCase())) &&
    (!of || aggregate(e).includes(of)) &&
    (!text || `${e.id} ${e.subject} ${e.type} ${aggregate(e)} ${e.late ?? ""}`.toLowerCase().includes(text));
}

// useTail returns the newest events that match. They stay in the list after the live connection has dropped them. While still is
// true the list does not change, and missed counts what has arrived.
function useTail(matches, still) {
  const live = useLive();
  const tail = useRef({}).current;
  if (tail.matches !== matches) Object.assign(tail, { matches, seen: [], list: [], frozen: null, cutAt: 0 });
  if (tail.seen !== live.events && follow(tail, live.events, matches)) tail.cutAt = Date.now();
  if (!still) tail.frozen = null;
  else tail.frozen ??= { list: tail.list, arrived: live.arrived };
  return {
    list: tail.frozen?.list ?? tail.list,
    missed: tail.frozen ? live.arrived - tail.frozen.arrived : 0,
    sampled: Date.now() - Math.max(live.sampledAt, tail.cutAt) < 5000,
  };
}

export function Events({ params }) {
  const live = useLive();
  const [paused, pause] = useState(false);
  const [held, hold] = useState(false); // the list does not move under the pointer, so that a click hits its row
  const { q, subject, type, aggregate: of } = params;
  const matches = useMemo(() => matcher(params), [q, subject, type, of]);
  const filtered = q || subject || type || of;
  const { list, missed, sampled } = useTail(matches, paused || held);

  const filter = (name, label, placeholder, extra) => (
    <label>
      <span>{label}</span>
      <input
        type="search"
        value={params[name] ?? ""}
        placeholder={placeholder}
        onInput={(e) => setParams({ [name]: e.target.value })}
        spellcheck={false}
        autocomplete="off"
        {...extra}
      />
    </label>
  );
  const sought = [of, q].map((text) => text?.trim()).find(isAggregate);
  const close = () => setParams({ e: "", id: "" });
  return (
    <div class="split">
      <div class="list">
        <h1 class="unseen">Events</h1>
        <div class="tools">
          {filter("q", "Search", "Any text, or type/id  /", { "data-search": true })}
          {filter("subject", "Subject", "orders.* or a part")}
          {filter("type", "Type", "OrderPaid")}
          {filter("aggregate", "Aggregate", "order/1001")}
          <WentOut />
        </div>
        <div class="state">
          <button type="button" aria-pressed={paused} onClick={() => pause(!paused)}>
            {paused ? "Resume" : "Pause"}
          </button>
          <span role="status">
            {paused
              ? `Paused. ${count(missed)} new`
              : held && missed > 0
                ? `Held while you point at the list. ${count(missed)} new`
                : (outage() ?? (live.rate == null ? "Live" : `Live, ${rate(live.rate)} events/s`))}
            {sampled && !paused && !held && ". Too many to show all: this is a sample"}
          </span>
          {filtered && (
            <button type="button" class="quiet" onClick={() => setParams({ q: "", subject: "", type: "", aggregate: "" })}>
              Clear filters
            </button>
          )}
        </div>
        <div class="scroll" onPointerEnter={(e) => e.pointerType === "mouse" && hold(true)} onPointerLeave={() => hold(false)}>
          <table class="rows events">
            <thead>
              <tr>
                <th class="at">Stored</th>
                <th>Type</th>
                <th>Aggregate</th>
                <th class="minor subject">Subject</th>
                <th class="minor num">Size</th>
                <th class="minor num" title="From commit to storage in the stream">
                  Latency
                </th>
              </tr>
            </thead>
            <tbody>
              {list.map((e) => (
                <Row key={keyOf(e)} e={e} current={params.e === keyOf(e)} />
              ))}
            </tbody>
          </table>
          {!list.length && (
            <p class="empty">
              {filtered ? noMatch : "No events yet. New ones appear here."}
            </p>
          )}
          {list.length === shownRows && <p class="empty">The newest {shownRows} are shown.</p>}
        </div>
      </div>
      {params.id ? (
        <Panel title="Did it go out?" onClose={close}>
          <Explain id={params.id} />
        </Panel>
      ) : params.e ? (
        <Panel title="Event" onClose={close}>
          <EventDetail name={params.e} />
        </Panel>
      ) : sought ? (
        <Panel title="Events of the aggregate" onClose={() => setParams({ q: "", aggregate: "" })}>
          <History name={sought} />
        </Panel>
      ) : null}
    </div>
  );
}

function Row({ e, current }) {
  const took = e.committed_at ? Date.parse(e.stored_at) - Date.parse(e.committed_at) : null;
  const open = () => setParams({ e: keyOf(e), id: "" });
  return (
    <tr onClick={open} class={current ? "current" : ""}>
      <td>
        <a
          href={link("events", { e: keyOf(e) })}
          aria-current={current ? "true" : undefined}
          onClick={(event) => {
            event.preventDefault();
            event.stopPropagation();
            open();
          }}
        >
          <Time at={e.stored_at} />
        </a>
      </td>
      <td>
        <div class="tagged">
          <span title={e.type}>{e.type}</span>
          {e.left && <span class="tag">left</span>}
          {e.late && (
            <span class="tag" title="Published late">
              {e.late}
            </span>
          )}
        </div>
      </td>
      <td>{aggregate(e)}</td>
      <td class="mono minor" title={e.subject}>
        {e.subject}
      </td>
      <td class="num minor">{bytes(e.size)}</td>
      <td class="num minor">{millis(took)}</td>
    </tr>
  );
}

// WentOut asks for the id of a row, and shows what happened to it.
function WentOut() {
  const { hello } = useLive();
  const tables = (hello?.outboxes ?? []).map((o) => o.table);
  const ask = (event) => {
    event.preventDefault();
    const { id, table } = event.target.elements;
    const text = id.value.trim();
    const namesTable = tables.some((t) => text.startsWith(`${t}:`));
    const isMessageID = text.startsWith(`${hello?.source}/`) && text.split("/").length > 2;
    if (text) setParams({ id: namesTable || isMessageID ? text : `${table?.value ?? tables[0]}:${text}`, e: "" });
  };
  return (
    <form class="wentout" onSubmit={ask}>
      <label>
        <span>Did my event go out?</span>
        <span class="joined">
          {tables.length > 1 && (
            <select name="table" aria-label="Outbox or table">
              {tables.map((t) => (
                <option key={t}>{t}</option>
              ))}
            </select>
          )}
          <input name="id" placeholder="Id, key or message id" spellcheck={false} autocomplete="off" />
          <button>Look</button>
        </span>
      </label>
    </form>
  );
}
