// What happened to the events of one aggregate, and what was not searched.
import { Answered, useAnswer } from "./answer.tsx";
import { get } from "./api.js";
import { Fates } from "./consumers.tsx";
import { plural } from "./format.js";
import { newsOf } from "./live.js";
import { Level, Time } from "./parts.jsx";
import { link } from "./route.js";

const levels = { published: "ok", waiting: "warn", parked: "bad", discarded: "bad" };

export const looking = "Looking in the table, the stream and the parked rows…";

export const aggregate = (e) => [e.aggregate_type, e.aggregate_id].filter(Boolean).join("/");

// isAggregate reports whether a text has the form type/id.
export const isAggregate = (text = "") => /^[^/]+\/./.test(text);

// History lists the events of an aggregate, named as type/id.
export function History({ name }) {
  const news = newsOf((e) => aggregate(e) === name);
  const answer = useAnswer((signal) => get("api/aggregate", { name }, signal), [name], { news, typed: true });
  return (
    <Answered answer={answer} waiting={looking}>
      {(data) => <Steps name={name} data={data} />}
    </Answered>
  );
}

function Steps({ name, data }) {
  return (
    <>
      <p class="answer">
        <strong>
          {data.events.length ? `${plural(data.events.length, "event")} of ${name}` : `No event of ${name} is in what was searched.`}
        </strong>
      </p>
      {data.events.map((e, i) => (
        <Step key={i} e={e} number={i + 1} name={name} />
      ))}
      <Fates unseen={data.consumers_unseen} />
      <Lines title="Searched" lines={data.searched} />
      <Lines title="Not searched" lines={data.not_searched} />
      <Lines title="Notes" lines={data.notes} />
      {data.bounded && <p class="muted">tidegate explain --full with --aggregate searches everything.</p>}
    </>
  );
}

function Step({ e, number, name }) {
  return (
    <section class="explain">
      <h3>
        {number}. {e.event_type}
      </h3>
      <p>
        <Level level={levels[e.state] ?? "unknown"} /> <b>{e.state.replace("_", " ")}</b> {e.state !== "published" && e.detail}{" "}
        {e.parked && e.state !== "published" && <a href={link("parked", { row: e.parked.id })}>Show the parked row</a>}
      </p>
      <p>
        <code>{e.in_table == null ? e.msg_id : `${e.table}:${e.id}`}</code>
        {e.in_table === false && " is no longer in the table"}
      </p>
      {e.stored.map((copy) => (
        <p key={copy.sequence}>
          <a href={link("events", { aggregate: name, e: `${copy.stream}/${copy.sequence}` })}>
            {copy.stream}/{copy.sequence}
          </a>{" "}
          stored <Time at={copy.stored_at} />
          {copy.late && ` (late: ${copy.late})`}
        </p>
      ))}
      <Fates fates={e.consumers} />
      {e.notes?.map((note) => (
        <p class="muted" key={note}>
          {note}
        </p>
      ))}
    </section>
  );
}

function Lines({ title, lines = [] }) {
  if (!lines.length) return null;
  return (
    <section class="explain">
      <h3>{title}</h3>
      {lines.map((line) => (
        <p class="muted" key={line}>
          {line}
        </p>
      ))}
    </section>
  );
}
