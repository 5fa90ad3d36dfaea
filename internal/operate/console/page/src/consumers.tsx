// Consumers answers: who reads the events, and how far is each?
import { useState } from "preact/hooks";
import { count, duration, plural, time, unknown } from "./format.js";
import { useLive } from "./live.js";
import { Failure, Fixes, Level } from "./parts.jsx";
import { type Consumer, type Identity, inTrouble, listed, troubleTitle, type Unseen, type Urgency, useReport, type Wait } from "./report.js";
import { link } from "./route.js";

interface Fate extends Identity {
  state: string;
  detail: string;
  error?: string;
  waits_for_application?: Wait;
}

const mostRows = 200;
const mostNames = 2;

const shape = (level?: Urgency) => (level === "critical" ? "bad" : level);
const keyOf = (c: Identity) => JSON.stringify([c.name, c.kind, c.stream, c.database]);
const behind = (c: Consumer) => (c.behind_at_most ? "at most " : "") + count(c.behind);
const between = (from: string, to: string) => duration((Date.parse(to) - Date.parse(from)) / 1000);

// ConsumersBadge counts the consumers in trouble.
export function ConsumersBadge() {
  const troubled = inTrouble(useReport().report);
  if (troubled.length === 0) return null;
  return (
    <span class={`badge ${shape(troubled[0].level)}`}>
      {troubled.length > 999 ? "999+" : troubled.length}
      <span class="unseen"> in trouble</span>
    </span>
  );
}

function firstNames(all: Consumer[]): string {
  const names = all.slice(0, mostNames).map((c) => c.name);
  const others = all.length - names.length;
  return names.join(", ") + (others > 0 ? ` and ${count(others)} more` : "");
}

// An event that was stored so recently is on its way to a consumer that keeps up.
const underWayMillis = 2000;

function keepsUp(c: Consumer, at: string): boolean {
  const waited = c.oldest_unfinished_at ? Date.parse(at) - Date.parse(c.oldest_unfinished_at) : Infinity;
  return c.level === "ok" && waited < underWayMillis;
}

// ConsumersStop is the last box on the path of an event.
export function ConsumersStop() {
  const { report, error } = useReport();
  const all = report?.consumers ?? [];
  const [slowest] = [...all].sort((a, b) => (b.behind ?? -1) - (a.behind ?? -1));
  const unread = all.filter((c) => c.behind !== 0);
  const inFlight = report && unread.length > 0 && unread.every((c) => keepsUp(c, report.at));
  const failing = all.reduce((sum, c) => sum + c.failing, 0);
  const text = report?.summary ?? error?.message;
  return (
    <div class={`stop ${shape(report?.level) ?? ""}`}>
      <h2>
        <Level level={shape(report?.level)} /> Consumers
      </h2>
      {report?.level === "ok" && <p>{firstNames(all)}</p>}
      <p title={text}>{text}</p>
      <div class="facts">
        <a class="fact" href={link("consumers")} title="The consumer that is furthest behind">
          <b>{slowest ? behind(slowest) : unknown}</b> {inFlight ? "in flight" : "behind"}
        </a>
        <a class={`fact ${failing ? "warn" : ""}`} href={link("consumers")}>
          <b>{slowest ? count(failing) : unknown}</b> failing
        </a>
      </div>
    </div>
  );
}

// ParkedByConsumers points from the bridge's parked rows to the events that consumers have parked, if there are any.
export function ParkedByConsumers() {
  const parking = listed(useReport().report).filter((c) => c.kind === "inbox" && c.failing > 0);
  if (parking.length === 0) return null;
  const events = parking.reduce((sum, c) => sum + c.failing, 0);
  return (
    <p class="state">
      <Level level="warn" />
      <span>
        {plural(events, "published event is", "published events are")} parked by {firstNames(parking)}.
      </span>
      <a href={link("consumers")}>See the consumers</a>
    </p>
  );
}

export function Consumers() {
  const { report, error } = useReport();
  const [search, find] = useState("");
  if (error) return <Failure error={error} onClose={undefined} />;
  if (!report) return <p class="empty">Reading the consumers…</p>;
  const troubled = inTrouble(report).length;
  const needsURL = Boolean(report.only_in_nats?.length) || report.consumers.length + report.unseen.length === 0;
  const matching = listed(report).filter((c) => c.name.toLowerCase().includes(search.toLowerCase()));
  return (
    <div class="checks consumers">
      <header>
        <Level level={shape(report.level)} />
        <h1 aria-live="polite">{troubled > 0 ? troubleTitle(troubled) : report.summary}</h1>
        <span class="muted">as of {time(report.at)}</span>
        <input type="search" data-search placeholder="Name" aria-label="Name of a consumer" onInput={(e) => find(e.currentTarget.value)} />
      </header>
      {troubled > 0 && <p class="muted">{report.summary}</p>}
      <NotSeen all={report.unseen} />
      {matching.length > 0 && (
        <table class="rows">
          <thead>
            <tr>
              <th>Consumer</th>
              <th>Kind</th>
              <th>Stream</th>
              <th>State</th>
              <th class="num">Behind</th>
              <th class="num">Oldest</th>
              <th class="num">Expires in</th>
              <th class="num">Failing</th>
              <th>Problem</th>
            </tr>
          </thead>
          <tbody>
            {matching.slice(0, mostRows).map((c) => (
              <Row key={keyOf(c)} c={c} now={report.at} />
            ))}
          </tbody>
        </table>
      )}
      <p class="muted">
        {matching.length > mostRows && `These are the worst ${mostRows} of ${count(matching.length)}. Search for the others. `}
        {needsURL && "If a consumer keeps its position in its own database, start the console with --inbox-url."}
      </p>
    </div>
  );
}

function Row({ c, now }: { c: Consumer; now: string }) {
  const estimate = c.oldest_unread_is_estimate;
  const oldest = c.oldest_unfinished_at;
  return (
    <tr class={shape(c.level)}>
      <td class="name">
        <Level level={shape(c.level)} /> {c.name}
      </td>
      <td data-label="Kind" title={c.database}>
        {c.program ?? unknown}
      </td>
      <td data-label="Stream">{c.stream}</td>
      <td data-label="State">{c.state}</td>
      <td class="num" data-label="Behind">
        {behind(c)}
      </td>
      <td class="num" data-label="Oldest">
        {oldest ? (estimate && oldest === c.oldest_unread_at ? "at most " : "") + between(oldest, now) : unknown}
      </td>
      <td class="num" data-label="Expires in">
        {c.expires_at ? (estimate ? "at least " : "") + between(now, c.expires_at) : unknown}
      </td>
      <td class="num" data-label="Failing">
        {c.state === "reading" ? unknown : count(c.failing)}
        {c.failing > 0 && c.waiting > 0 && ` (${count(c.waiting)} waiting)`}
      </td>
      <td class="problem">
        {c.problem && <b>{c.problem}</b>}
        <WaitDetails wait={c.waits_for_application} now={now} />
        {c.failing_msg_id && <FailingEvent id={c.failing_msg_id} />}
        {c.error && <p class="mono">{c.error}</p>}
        {c.advice && <p class="advice">{c.advice}</p>}
        {c.next && <Fixes fixes={[{ kind: "command", text: c.next }]} />}
      </td>
    </tr>
  );
}

function WaitDetails({ wait, now }: { wait?: Wait; now: string }) {
  return (
    <>
      {wait?.reason && <p class="mono">{wait.reason}</p>}
      {wait?.since && <p class="muted">It has waited for {between(wait.since, now)}.</p>}
    </>
  );
}

// FailingEvent names an event, and links to it if it is of this source.
function FailingEvent({ id }: { id: string }) {
  const { hello } = useLive() as { hello: { source: string } | null };
  const isOwn = id.startsWith(`${hello?.source}/`);
  return (
    <p>
      Oldest failing event: <span class="mono">{isOwn ? <a href={link("events", { id })}>{id}</a> : id}</span>
    </p>
  );
}

function NotSeen({ all }: { all: Unseen[] }) {
  return (
    <>
      {all.map((u) => (
        <p key={u.what}>
          <Level level="unknown" /> Not seen: {u.what}. {u.hint && <span class="muted">What to do: {u.hint}</span>}
        </p>
      ))}
    </>
  );
}

// Fates shows what each consumer has made of an event.
export function Fates({ fates = [], unseen = [] }: { fates?: Fate[]; unseen?: Unseen[] }) {
  return (
    <>
      {fates.length > 0 && (
        <table class="headers" aria-label="Consumers">
          <tbody>
            {fates.slice(0, mostRows).map((f) => (
              <tr key={keyOf(f)}>
                <th scope="row">{f.name}</th>
                <td>
                  <b>{f.state === "parked" ? "parked by this consumer" : f.state.replace("_", " ")}</b> {f.error ?? f.detail}
                  {f.waits_for_application && <p>The consumer is running, but {f.waits_for_application.problem}.</p>}
                  {f.waits_for_application?.reason && <p class="mono">{f.waits_for_application.reason}</p>}
                </td>
              </tr>
            ))}
          </tbody>
        </table>
      )}
      {fates.length > mostRows && <p class="muted">tidegate explain --full shows all {count(fates.length)} consumers.</p>}
      <NotSeen all={unseen} />
    </>
  );
}
