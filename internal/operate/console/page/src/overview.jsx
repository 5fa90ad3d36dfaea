// Overview answers: are events being published, and if not, what is to be done?
import { useMemo } from "preact/hooks";
import { Chart } from "./chart.jsx";
import { ConsumersStop } from "./consumers.tsx";
import { briefMillis, bytes, count, duration, plural, rate, time, unknown } from "./format.js";
import { useLive } from "./live.js";
import { Fixes, Level, Time } from "./parts.jsx";
import { withConsumers } from "./report.ts";
import { link } from "./route.js";

export function Overview() {
  const { hello, status } = useLive();
  if (!status) return <p class="empty">Waiting for the first status…</p>;
  return (
    <div class="overview">
      <Verdict publishing={status.verdict} at={status.at} />
      <Path status={status} polls={hello?.polls} />
      {status.verified && <Verified outboxes={status.verified} />}
      <div class="charts">
        {hello?.polls ? <Backlog backlog={status.backlog} /> : status.wal?.lost ? <Lost /> : <Retained wal={status.wal ?? {}} />}
        <Rate status={status} />
      </div>
      {status.tables && <Tables tables={status.tables} />}
    </div>
  );
}

const localTimes = (text) => text.replace(/\d{4}-\d\d-\d\dT\d\d:\d\d:\d\dZ/g, (at) => time(at));

// withLocalTime shows the times of a verification like all other times on the page. A time in a reason's command stays as it is.
const withLocalTime = ({ text, why }) => (why ? text.split(why).map(localTimes).join(why) : localTimes(text));

function Verified({ outboxes }) {
  return (
    <section class="card verified">
      <header>
        <h2>Verification</h2>
        <span class="muted">the bridge compares new rows with the stream</span>
      </header>
      <table class="headers">
        <tbody>
          {outboxes.map((o) => (
            <tr key={o.table}>
              <th scope="row">{o.table}</th>
              <td>{withLocalTime(o)}</td>
            </tr>
          ))}
        </tbody>
      </table>
    </section>
  );
}

function Tables({ tables }) {
  const saved = tables.some((t) => t.from_checkpoint && (t.state_text === t.state || t.copied)); // a stop is not read from the checkpoint
  return (
    <section class="card">
      <header>
        <h2>Tables</h2>
        {saved && <span class="muted">as of the last checkpoint</span>}
      </header>
      <table class="headers">
        <tbody>
          {tables.map((t) => (
            <tr key={t.table}>
              <th scope="row">{t.table}</th>
              <td>
                <b>{t.state_text}</b> {[t.problem, t.copied].filter(Boolean).join("; ")}
              </td>
            </tr>
          ))}
        </tbody>
      </table>
    </section>
  );
}

function Verdict({ publishing, at }) {
  const live = useLive();
  const verdict = withConsumers(publishing);
  const levelSince = verdict.level === publishing.level ? live.levelSince : null;
  const [first, ...others] = verdict.findings ?? [];
  return (
    <section class={`verdict ${verdict.level}`}>
      <header>
        <Level level={verdict.level} />
        <h1 aria-live="polite">{verdict.title}</h1>
        <span class="muted">
          {levelSince ? "since" : "as of"} <Time at={levelSince ?? at} />
        </span>
      </header>
      {first && <Finding finding={first} alone={first.title === verdict.title} />}
      {others.map((finding) => (
        <details key={finding.title} class="more">
          <summary>
            <Level level={finding.level} /> {finding.title}
          </summary>
          <Finding finding={finding} alone />
        </details>
      ))}
      {publishing.level === "ok" && verdict.level !== "ok" && (
        <p class="more">
          <Level level="ok" /> {publishing.title}
        </p>
      )}
    </section>
  );
}

function Finding({ finding, alone }) {
  return (
    <div class="finding">
      {!alone && (
        <h2>
          <Level level={finding.level} /> {finding.title}
        </h2>
      )}
      {finding.why && <p>{finding.why}</p>}
      <Fixes fixes={finding.fixes} />
      {finding.tab && <a href={link(finding.tab)}>Show the {finding.tab} rows</a>}
      {finding.link && <a href={finding.link.href}>{finding.link.text}</a>}
    </div>
  );
}

// A polling bridge reports no rate, latency or rows in flight.
function Path({ status, polls }) {
  const { postgres, bridge, nats, latency_ms: latency, backlog } = status;
  const moving = bridge?.rate > 0;
  const perSecond = bridge?.rate == null ? unknown : `${rate(bridge.rate)}/s`;
  const streams = nats?.streams ?? [];
  return (
    <section class="path" aria-label="Path of an event">
      <Stop name="PostgreSQL" part={postgres}>
        <Fact
          value={backlogText(backlog)}
          label={backlog?.oldest_s > 0 ? `unpublished, oldest ${duration(backlog.oldest_s).replaceAll(" ", "\u00a0")}` : "unpublished"}
          warn={backlog?.oldest_s > 60}
        />
      </Stop>
      {polls ? <Arrow /> : <Arrow moving={moving} value={perSecond} label="events" />}
      <Stop name="tidegate" part={bridge}>
        {!polls && <Fact value={count(bridge?.in_flight)} label="in flight" />}
        <Fact
          value={count(bridge?.parked && bridge.parked - bridge.parked_waiting)}
          label={bridge?.parked_waiting > 0 ? `parked by the bridge, ${count(bridge.parked_waiting)} waiting` : "parked by the bridge"}
          warn={bridge?.parked > 0}
          href={link("parked")}
        />
      </Stop>
      {polls ? (
        <Arrow />
      ) : (
        <Arrow
          moving={moving}
          value={briefMillis(latency?.p50)}
          label={`p99 ${briefMillis(latency?.p99)}`}
          title="From commit to storage in the stream: median and 99th percentile"
        />
      )}
      <Stop name="JetStream" part={nats}>
        {streams.slice(0, 2).map((s) => (
          <Fact key={s.name} value={count(s.messages)} label={`in ${s.name}, ${bytes(s.bytes)}`} />
        ))}
        {streams.length > 2 && <Fact value={`+${streams.length - 2}`} label="streams" />}
      </Stop>
      <Arrow />
      <ConsumersStop />
    </section>
  );
}

function backlogText(backlog) {
  if (backlog?.rows == null) return unknown;
  if (backlog.more) return `${count(backlog.rows)}+ rows`;
  return (backlog.at_most && backlog.rows > 0 ? "at most " : "") + plural(backlog.rows, "row");
}

function Stop({ name, part, children }) {
  return (
    <div class={`stop ${part?.level ?? ""}`}>
      <h2>
        <Level level={part?.level} /> {name}
      </h2>
      <p title={part?.text}>{part?.text}</p>
      <div class="facts">{children}</div>
    </div>
  );
}

function Fact({ value, label, warn, href }) {
  const content = (
    <>
      <b>{value}</b> {label}
    </>
  );
  return href ? (
    <a class={`fact ${warn ? "warn" : ""}`} href={href}>
      {content}
    </a>
  ) : (
    <span class={`fact ${warn ? "warn" : ""}`}>{content}</span>
  );
}

function Arrow({ value, label, moving, title }) {
  return (
    <div class={`arrow ${moving ? "moving" : ""}`} title={title}>
      <b>{value}</b>
      <svg viewBox="0 0 100 10" preserveAspectRatio="none" aria-hidden="true">
        <path d="M0 5h100" />
      </svg>
      <span>{label}</span>
    </div>
  );
}

const hour = 3600;

const seconds = (sample) => sample.at_ms / 1000;

function Lost() {
  return (
    <section class="card">
      <header>
        <h2>Retained WAL</h2>
      </header>
      <p class="empty">No WAL is retained, because the slot is lost.</p>
    </section>
  );
}

// Retained shows the WAL that the slot retains, its limit if that is near, and a forecast if the limit is reached within a day.
function Retained({ wal }) {
  const { history, status } = useLive();
  const { retained, limit, eta_s: eta } = wal;
  const now = seconds(status.sample);
  const soon = eta != null && eta <= 24 * hour && retained != null && limit != null;
  const ahead = soon && eta > 0;
  const [data, max, near] = useMemo(() => {
    const times = history.map(seconds);
    const values = history.map((p) => p.retained);
    const forecast = values.map(() => null);
    if (ahead) {
      forecast[forecast.length - 1] = retained;
      times.push(now + eta);
      values.push(null);
      forecast.push(limit);
    }
    const highest = Math.max(...values, ...forecast, 1);
    const near = limit != null && limit < 4 * highest;
    return [[times, values, forecast, times.map(() => (near ? limit : null))], near ? Math.max(limit, highest) * 1.1 : highest * 1.2, near];
  }, [history, status]);
  const used = limit ? retained / limit : null;
  const level = used > 0.9 || eta < hour ? "bad" : "warn";
  return (
    <section class="card">
      <header>
        <h2>Retained WAL</h2>
        <b>{bytes(retained)}</b>
        <span class="muted" title={wal.limit_from}>
          {retained == null
            ? "unknown"
            : limit
              ? `${(100 * used).toFixed(used < 0.1 ? 1 : 0)} % of the limit, ${bytes(limit)}`
              : "no limit"}
        </span>
        {soon && (
          <span class={`eta ${level}`}>
            limit reached in {duration(eta)}, at {time((now + eta) * 1000, { seconds: false })}
          </span>
        )}
      </header>
      <Chart
        label={`Retained WAL: ${bytes(retained)}, limit ${bytes(limit)}`}
        series={[
          { label: "Retained", colour: "accent", fill: "accent-soft" },
          { label: "Forecast", colour: "accent", dash: [5, 4] },
          { label: "Limit", colour: "bad", dash: [2, 3] },
        ]}
        data={data}
        max={max}
        unit="bytes"
      />
      {near && (
        <p class="key muted">
          {ahead && <span class="forecast">forecast at the present growth</span>}
          <span class="limit">limit</span>
        </p>
      )}
      {wal.cause && <p class="muted">{wal.cause}</p>}
    </section>
  );
}

function notDueText(backlog) {
  if (!backlog?.not_due) return null;
  return `and ${backlogText({ rows: backlog.not_due, more: backlog.more_not_due })} not due yet`;
}

// Backlog takes the place of retained WAL with source.kind: poll, which has no slot.
function Backlog({ backlog }) {
  const { history } = useLive();
  const data = useMemo(() => [history.map(seconds), history.map((p) => p.backlog)], [history]);
  return (
    <section class="card">
      <header>
        <h2>Waiting rows</h2>
        <b>{backlogText(backlog)}</b>
        <span class="muted">{notDueText(backlog) ?? "polling: there is no slot, and no WAL is retained"}</span>
      </header>
      <Chart
        label={`Rows that wait to be published: ${backlogText(backlog)}`}
        series={[{ label: "Rows", colour: "accent", fill: "accent-soft" }]}
        data={data}
        unit="count"
      />
    </section>
  );
}

function Rate({ status }) {
  const { hello, history } = useLive();
  const latest = hello?.polls ? status.sample.rate : status.bridge?.rate;
  const data = useMemo(() => {
    const firstKnown = history.findIndex((p) => p.rate != null);
    const shown = hello?.polls ? history.slice(firstKnown) : history;
    return [shown.map(seconds), shown.map((p) => p.rate)];
  }, [history]);
  return (
    <section class="card">
      <header>
        <h2>Events per second</h2>
        <b>{rate(latest)}</b>
        {hello?.polls && <span class="muted">all messages of the streams</span>}
      </header>
      <Chart
        label={`Events per second: ${rate(latest)}`}
        series={[{ label: "Events/s", colour: "ok", fill: "ok-soft" }]}
        data={data}
        unit="rate"
      />
    </section>
  );
}
