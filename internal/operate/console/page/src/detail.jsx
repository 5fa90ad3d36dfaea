// Details of one event, and what happened to one row.
import { useEffect, useMemo } from "preact/hooks";
import { Answered, useAnswer } from "./answer.tsx";
import { get } from "./api.js";
import { Fates } from "./consumers.tsx";
import { bytes, millis } from "./format.js";
import { aggregate, History, isAggregate, looking } from "./history.jsx";
import { indented } from "./json.ts";
import { live, newsOf } from "./live.js";
import { Copy, Failure, Fields, Level, Time } from "./parts.jsx";
import { link } from "./route.js";

const markers = {
  truncated: "all rows of the table were removed",
  snapshot_begin: "a snapshot of all rows begins",
  snapshot_end: "the snapshot is complete: rows without a message since it began no longer exist",
};

// EventDetail shows the message that is stored at a sequence of a stream, named as STREAM/SEQUENCE. A stored message does not change, so it has no date.
export function EventDetail({ name, onGeometry }) {
  const cut = name.lastIndexOf("/");
  const query = { stream: name.slice(0, cut), seq: name.slice(cut + 1) };
  const { data, error } = useAnswer((signal) => get("api/event", query, signal), [name]);
  const body = useMemo(() => data?.body != null && highlight(indented(data.body)), [data]);
  useEffect(() => {
    onGeometry?.(data?.geometry);
    return () => onGeometry?.(null);
  }, [data]);
  if (error) return <Failure error={error} />;
  if (!data) return <p class="empty">Loading…</p>;
  const e = data.event;
  const took = e.committed_at && e.stored_at ? Date.parse(e.stored_at) - Date.parse(e.committed_at) : null;
  return (
    <>
      <Fields
        rows={[
          e.marker ? ["Table", <code>{e.table}</code>] : ["Row", <code>{e.id}</code>, e.id],
          ["Subject", <code>{e.subject}</code>, e.subject],
          ["Type", e.type],
          ["Marker", markers[e.marker]],
          ["Aggregate", <a href={link("events", { aggregate: aggregate(e) })}>{aggregate(e)}</a>],
          ["Committed", e.committed_at && <Time at={e.committed_at} both />],
          [
            "Stored",
            <>
              <Time at={e.stored_at} both />
              {took != null && <span class="muted"> {millis(took)} later</span>}
            </>,
          ],
          ["Stream", `${e.stream}, sequence ${e.seq}`],
          ["Late", e.late && `published late: ${e.late}`],
          ["Left", e.left && "the feature has left the place of this subject"],
        ]}
      />
      {data.properties && (
        <section>
          <h3>Properties</h3>
          <Headers headers={data.properties} />
        </section>
      )}
      {!e.table && <Explain id={e.id} brief />}
      <section>
        <header>
          <h3>Body</h3>
          <span class="muted">{bytes(e.size)}</span>
          {data.body && <Copy text={data.body} what="the body" />}
        </header>
        {data.body == null ? (
          <p class="muted">
            {live.hello?.payloads === false
              ? "Bodies are not shown: the console runs with --no-payloads."
              : "The body is empty or not text."}
          </p>
        ) : (
          <pre tabIndex="0">{body}</pre>
        )}
        {data.truncated && <p class="muted">Only the first 256 KiB are shown and copied.</p>}
      </section>
      <section>
        <h3>Headers</h3>
        <Headers headers={data.headers} />
      </section>
    </>
  );
}

function Headers({ headers }) {
  return (
    <table class="headers">
      <tbody>
        {(headers ?? []).map(([name, value], i) => (
          <tr key={i}>
            <th scope="row">{name}</th>
            <td>{value}</td>
          </tr>
        ))}
      </tbody>
    </table>
  );
}

const token = /("(?:[^"\\]|\\.)*")(\s*:)?|-?\b\d[\d.eE+-]*\b|\b(?:true|false|null)\b/g;

// highlight marks names and values of JSON. The parts stay text.
function highlight(text) {
  if (text.length > 50_000 || !/^\s*[[{]/.test(text)) return text;
  const parts = [];
  let end = 0;
  for (const match of text.matchAll(token)) {
    const [all, string, colon] = match;
    parts.push(
      text.slice(end, match.index),
      <span class={colon ? "name" : string ? "string" : "value"}>{string ?? all}</span>,
      colon ?? "",
    );
    end = match.index + all.length;
  }
  return [...parts, text.slice(end)];
}

const states = {
  published: ["ok", "Yes, it was published."],
  released: ["ok", "Yes, it was published."],
  gone: ["unknown", "The stream does not have it, and the bridge will not send it."],
  done_before: ["unknown", "Not by tidegate. It was no longer pending at the first start."],
  waiting: ["warn", "Not yet. It is waiting."],
  parked: ["bad", "No. The bridge has parked it."],
  discarded: ["bad", "No. It was discarded."],
  unknown: ["unknown", "It is waiting, or the stream no longer has it."],
  excluded: ["unknown", "No. The configuration leaves it out."],
  nowhere: ["unknown", "There is no such row."],
};

// Explain shows what happened to a row, named as schema.table:id. brief leaves out what the event next to it shows.
export function Explain({ id, brief }) {
  const answer = useAnswer((signal) => get("api/explain", { id }, signal), [id], { news: newsOf((e) => e.id === id) });
  const table = live.hello?.outboxes?.find((o) => id.startsWith(`${o.table}:`))?.table;
  const text = table && id.slice(table.length + 1);
  const noRow = answer.error?.status === 400 || answer.data?.state === "nowhere";
  if (noRow && !brief && isAggregate(text)) return <History name={text} />;
  return (
    <section class="explain">
      {brief && <h3>What became of the row</h3>}
      <Answered answer={answer} waiting={looking}>
        {(x) => <Explanation x={x} brief={brief} />}
      </Answered>
    </section>
  );
}

function Explanation({ x, brief }) {
  const [level, answer] = states[x.state] ?? ["unknown", x.state];
  return (
    <>
      <p class="answer">
        <Level level={level} /> <strong>{answer}</strong>
      </p>
      {x.detail && <p>{x.detail}</p>}
      {x.refused && <p>It cannot be published as it is: {x.refused}</p>}
      {x.parked && x.state !== "published" && (
        <p>
          Reason: {x.parked.reason} <a href={link("parked", { row: x.parked.id })}>Show the parked row</a>
        </p>
      )}
      <Fates fates={x.consumers} unseen={x.consumers_unseen} />
      {!brief && (
        <Fields
          rows={[
            ["Row", <code>{`${x.table}:${x.id}`}</code>],
            ["Message id", x.msg_id && <code>{x.msg_id}</code>],
            ["In its table", x.in_table ? "yes" : "no"],
          ]}
        />
      )}
      {(!brief || x.stored?.length > 1) && x.stored?.length > 0 && (
        <table class="headers">
          <thead>
            <tr>
              <th>Stored</th>
              <th>Subject</th>
              <th>Message</th>
            </tr>
          </thead>
          <tbody>
            {x.stored.map((copy) => (
              <tr key={copy.sequence}>
                <td>
                  <Time at={copy.stored_at} />
                </td>
                <td>{copy.subject}</td>
                <td>
                  <a href={link("events", { e: `${copy.stream}/${copy.sequence}` })}>
                    {copy.stream}/{copy.sequence}
                  </a>
                  {copy.late && ` (late: ${copy.late})`}
                </td>
              </tr>
            ))}
          </tbody>
        </table>
      )}
      {x.notes?.map((note) => (
        <p class="muted" key={note}>
          {note}
        </p>
      ))}
    </>
  );
}
