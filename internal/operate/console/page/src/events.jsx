// Events is a live tail of the streams, with filters, and answers "did my event go out?".
import { useMemo, useRef, useState } from "preact/hooks";
import { EventDetail, Explain } from "./detail.jsx";
import { bytes, count, isToday, millis, plural, rate } from "./format.js";
import { aggregate, History, isAggregate } from "./history.jsx";
import { follow, keyOf, newTail, shownRows } from "./lists.js";
import { outage, useLive } from "./live.js";
import { Panel } from "./panel.tsx";
import { Time } from "./parts.jsx";
import { link, setParams } from "./route.js";

const noMatch =
  "No recent event matches the filters. New ones appear here. Older events are searched only for an aggregate, such as order/1001.";

const noDetail = { e: "", id: "" };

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

// matchAggregate reports whether an aggregate contains a text. One of the form type/id must be all of it, so that order/2 does not find order/265.
const matchAggregate = (text, name) => (isAggregate(text) ? name === text : name.includes(text));

function matcher({ q, subject, type, aggregate: of }) {
  const text = q?.trim().toLowerCase();
  const hasText = (e) =>
    matchAggregate(text, aggregate(e).toLowerCase()) || `${e.id} ${e.subject} ${e.type} ${e.late ?? ""}`.toLowerCase().includes(text);
  return (e) =>
    (!subject || matchSubject(subject, e.subject)) &&
    (!type || e.type?.toLowerCase().includes(type.toLowerCase())) &&
    (!of || matchAggregate(of.trim(), aggregate(e))) &&
    (!text || hasText(e));
}

// useTail returns the newest events that match, and the gaps between them. They stay in the list after the live connection has dropped
// them. The list does not change while it is paused, or held and not empty. Then missed counts what has arrived.
function useTail(matches, paused, held) {
  const live = useLive();
  const tail = useRef({}).current;
  if (tail.matches !== matches) Object.assign(tail, newTail(), { matches, frozen: null, cutAt: 0 });
  if (tail.seen !== live.events && follow(tail, live.events, matches)) tail.cutAt = Date.now();
  if (paused || (held && tail.list.length)) tail.frozen ??= { list: tail.list, gaps: tail.gaps, arrived: live.arrived };
  else tail.frozen = null;
  const { list, gaps } = tail.frozen ?? tail;
  return {
    list,
    gaps,
    missed: tail.frozen ? live.arrived - tail.frozen.arrived : 0,
    sampled: !tail.frozen && Date.now() - Math.max(live.sampledAt, tail.cutAt) < 5000,
  };
}

export function Events({ params }) {
  const live = useLive();
  const [paused, pause] = useState(false);
  const [pointing, setPointing] = useState(false);
  const [tabbing, setTabbing] = useState(false); // the keyboard's focus is in the list, or will return there from the panel
  const [looks, setLooks] = useState(0); // the same question can be asked again
  const { q, subject, type, aggregate: of } = params;
  const matches = useMemo(() => matcher(params), [q, subject, type, of]);
  const filtered = q || subject || type || of;
  // The list does not move under the pointer or the focus, so that a click or a key hits its row.
  const held = params.e ? "an event is open" : pointing ? "you point at the list" : tabbing ? "the focus is in the list" : "";
  const { list, gaps, missed, sampled } = useTail(matches, paused, held);
  const sought = [of, q].map((text) => text?.trim()).find(isAggregate);

  const look = (changes) => {
    setParams(changes);
    setLooks(looks + 1);
  };
  const search = (event) => {
    if (event.key !== "Enter" || !sought) return;
    event.target.blur(); // so that the panel takes the focus
    look(noDetail);
  };
  const onFocus = ({ target }) => target.closest(".panel") || setTabbing(target.matches(".scroll :focus-visible"));
  const onBlur = ({ relatedTarget }) => relatedTarget?.closest(".split") || setTabbing(false);

  const filter = (name, label, placeholder, extra) => (
    <label>
      <span>{label}</span>
      <input
        type="search"
        value={params[name] ?? ""}
        placeholder={placeholder}
        onInput={(e) => setParams({ [name]: e.target.value, ...noDetail })}
        onKeyDown={search}
        spellcheck={false}
        autocomplete="off"
        {...extra}
      />
    </label>
  );
  return (
    <div class="split" onFocusIn={onFocus}>
      <div class="list">
        <h1 class="unseen">Events</h1>
        <div class="tools">
          {filter("q", "Search", "Any text, or type/id  /", { "data-search": true })}
          {filter("subject", "Subject", "orders.* or a part")}
          {filter("type", "Type", "OrderPaid")}
          {filter("aggregate", "Aggregate", "order/1001")}
          <WentOut look={look} />
        </div>
        <div class="state">
          <button type="button" aria-pressed={paused} onClick={() => pause(!paused)}>
            {paused ? "Resume" : "Pause"}
          </button>
          <span role="status">
            {paused
              ? `Paused. ${count(missed)} new`
              : missed > 0
                ? `Held while ${held}. ${count(missed)} new`
                : (outage() ?? (live.rate == null ? "Live" : `Live, ${rate(live.rate)} events/s`))}
            {sampled && ". Too many to show all: this is a sample"}
          </span>
          {filtered && (
            <button type="button" class="quiet" onClick={() => setParams({ q: "", subject: "", type: "", aggregate: "" })}>
              Clear filters
            </button>
          )}
        </div>
        <div class="scroll" onPointerEnter={(e) => setPointing(e.pointerType === "mouse")} onPointerLeave={() => setPointing(false)}>
          <table class={`rows events ${list.length && !isToday(list.at(-1).stored_at) ? "dated" : ""}`} onFocusOut={onBlur}>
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
                <Row key={keyOf(e)} e={e} current={params.e === keyOf(e)} gap={gaps.get(keyOf(e))} />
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
        <Panel title="Did it go out?" subject={`${params.id} ${looks}`} closed={noDetail}>
          <Explain id={params.id} />
        </Panel>
      ) : params.e ? (
        <Panel title="Event" subject={params.e} closed={noDetail}>
          <EventDetail name={params.e} />
        </Panel>
      ) : sought ? (
        <Panel title="Events of the aggregate" subject={`${sought} ${looks}`} closed={{ q: "", aggregate: "" }}>
          <History name={sought} />
        </Panel>
      ) : null}
    </div>
  );
}

// Row shows an event. gap is how many older ones may be left out below it.
function Row({ e, current, gap }) {
  return (
    <>
      <EventRow e={e} current={current} />
      {gap && (
        <tr class="gap">
          <td colSpan={3}>
            Up to {plural(gap, "event")} of {e.stream} {gap === 1 ? "is" : "are"} left out here.
          </td>
          <td colSpan={3} class="minor" />
        </tr>
      )}
    </>
  );
}

function EventRow({ e, current }) {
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
function WentOut({ look }) {
  const { hello } = useLive();
  const tables = (hello?.outboxes ?? []).map((o) => o.table);
  const ask = (event) => {
    event.preventDefault();
    const { id, table } = event.target.elements;
    const text = id.value.trim();
    const namesTable = tables.some((t) => text.startsWith(`${t}:`));
    const isMessageID = text.startsWith(`${hello?.source}/`) && text.split("/").length > 2;
    if (text) look({ id: namesTable || isMessageID ? text : `${table?.value ?? tables[0]}:${text}`, e: "" });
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
