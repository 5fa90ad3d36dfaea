// Parked lists rows that cannot be published, and asks the bridge to retry or discard them.
import { useLayoutEffect, useRef, useState } from "preact/hooks";
import { Answered, AsOf, useAnswer, whileVisible } from "./answer.tsx";
import { get, post } from "./api.js";
import { ParkedByConsumers } from "./consumers.tsx";
import { count, plural } from "./format.js";
import { live, situation, useLive } from "./live.js";
import { Panel } from "./panel.tsx";
import { Copy, Failure, Fields, Level, Time } from "./parts.jsx";
import { setParams } from "./route.js";

const aggregate = (row) => [row.aggregate_type, row.aggregate_id].filter(Boolean).join("/") || "unknown";

export function Parked({ params }) {
  const { hello } = useLive();
  const search = params.q ?? "";
  const [actions, setActions] = useState(0); // after each, the open row is read again
  const [chosen, choose] = useState(new Set());
  const [asking, ask] = useState(null); // {action, rows}
  const [outcome, report] = useState(null);
  const list = useAnswer((signal) => get("api/parked", { search }, signal), [search], { news: whileVisible, typed: search !== "" });
  const { data, error } = list;

  const rows = data?.rows ?? [];
  const open = rows.filter((row) => row.state === "parked");
  const picked = open.filter((row) => chosen.has(row.id));
  const change = hello && !hello.read_only;
  const toggle = (ids, on) => {
    const next = new Set(chosen);
    for (const id of ids) on ? next.add(id) : next.delete(id);
    choose(next);
  };
  const act = async () => {
    const { action, rows } = asking;
    const ids = rows.map((row) => row.id);
    ask({ ...asking, busy: true });
    try {
      report({ action, ids, answer: await post("api/parked", { action, ids }) });
    } catch (error) {
      report({ error });
    }
    ask(null);
    choose(new Set());
    setActions(actions + 1);
    list.again();
  };
  return (
    <div class="split">
      <div class="list">
        <h1 class="unseen">Parked rows</h1>
        <div class="tools">
          <label>
            <span>Search</span>
            <input
              type="search"
              data-search
              value={search}
              placeholder="Row, aggregate, type or reason  /"
              onInput={(e) => setParams({ q: e.target.value, row: "" })}
              spellcheck={false}
            />
          </label>
          {change && (
            <div class="actions">
              <button type="button" disabled={!picked.length} onClick={() => ask({ action: "retry", rows: picked })}>
                Retry{picked.length > 0 && ` ${picked.length}`}
              </button>
              <button type="button" class="danger" disabled={!picked.length} onClick={() => ask({ action: "discard", rows: picked })}>
                Discard{picked.length > 0 && ` ${picked.length}`}
              </button>
            </div>
          )}
          <AsOf answer={list} />
        </div>
        <ParkedByConsumers />
        <Outcome outcome={outcome} onClose={() => report(null)} />
        <Failure error={error} />
        {data?.parked + data?.waiting > 0 && (
          <p class="state" role="status">
            {plural(data.parked, "row")} parked by the bridge, {count(data.waiting)} waiting behind {data.parked === 1 ? "it" : "them"}.
            {data.total > rows.length && (
              <>
                {" "}
                The first {count(rows.length)} of {count(data.total)} are shown: search to see others.
              </>
            )}
            {change && data.parked > open.length && !params.q && (
              <>
                {" "}
                All at once: <code>tidegate parked retry --all</code> <Copy text="tidegate parked retry --all" what="the command" />
              </>
            )}
          </p>
        )}
        <div class="scroll">
          {rows.length > 0 && (
            <table class="rows parked">
              <thead>
                <tr>
                  {change && (
                    <th class="tick">
                      <input
                        type="checkbox"
                        aria-label="Select all parked rows that are shown"
                        checked={open.length > 0 && picked.length === open.length}
                        onChange={(e) =>
                          toggle(
                            open.map((row) => row.id),
                            e.target.checked,
                          )
                        }
                      />
                    </th>
                  )}
                  <th class="num">No.</th>
                  <th>State</th>
                  <th class="minor">Parked</th>
                  <th class="minor">Row</th>
                  <th>Aggregate</th>
                  <th>Reason</th>
                </tr>
              </thead>
              <tbody>
                {rows.map((row) => {
                  const current = params.row === String(row.id);
                  const show = () => setParams({ row: row.id });
                  return (
                    <tr key={row.id} class={current ? "current" : ""} onClick={show}>
                      {change && (
                        <td class="tick" onClick={(e) => e.stopPropagation()}>
                          {row.state === "parked" && (
                            <input
                              type="checkbox"
                              aria-label={`Select row ${row.id}`}
                              checked={chosen.has(row.id)}
                              onChange={(e) => toggle([row.id], e.target.checked)}
                            />
                          )}
                        </td>
                      )}
                      <td class="num">
                        <button type="button" class="rowlink" aria-current={current ? "true" : undefined} onClick={show}>
                          {row.id}
                        </button>
                      </td>
                      <td>
                        <span class={`word ${row.state}`}>{row.state}</span>
                      </td>
                      <td class="minor">
                        <Time at={row.parked_at} />
                      </td>
                      <td class="mono minor" title={`${row.table}:${row.row_id}`}>
                        {row.table}:{row.row_id}
                      </td>
                      <td>{aggregate(row)}</td>
                      <td class="wide" title={row.reason}>
                        {row.reason}
                      </td>
                    </tr>
                  );
                })}
              </tbody>
            </table>
          )}
          {data && !rows.length && (
            <p class="empty">
              {params.q ? (
                "No parked row matches the search."
              ) : (
                <>
                  <Level level="ok" /> No row is parked by the bridge. Every event can be published.
                </>
              )}
            </p>
          )}
          {!list.at && <p class="empty">Loading…</p>}
        </div>
        {asking && <Confirm {...asking} onYes={act} onNo={() => ask(null)} />}
      </div>
      {params.row && (
        <Panel title={`Parked row ${params.row}`} subject={`${params.row} ${actions}`} closed={{ row: "" }}>
          <Detail id={params.row} ask={change && ask} />
        </Panel>
      )}
    </div>
  );
}

function Detail({ id, ask }) {
  const answer = useAnswer((signal) => get(`api/parked/${encodeURIComponent(id)}`, {}, signal), [id], { news: situation });
  if (answer.error?.status === 404) return <p class="empty">This row is not parked, or not any more.</p>;
  return <Answered answer={answer}>{(row) => <ParkedRow row={row} ask={ask} />}</Answered>;
}

function ParkedRow({ row, ask }) {
  const hidden = live.hello?.payloads === false;
  const columns = hidden ? [] : (row.columns ?? []);
  return (
    <>
      <p class="answer">
        <Level level={row.state === "parked" ? "bad" : row.state === "waiting" ? "warn" : "ok"} /> <strong>{stateText(row)}</strong>
      </p>
      <p>{row.reason}</p>
      {ask && row.state === "parked" && (
        <div class="actions">
          <button type="button" onClick={() => ask({ action: "retry", rows: [row] })}>
            Retry
          </button>
          <button type="button" class="danger" onClick={() => ask({ action: "discard", rows: [row] })}>
            Discard
          </button>
        </div>
      )}
      <Fields
        rows={[
          ["Row", <code>{`${row.table}:${row.row_id}`}</code>, `${row.table}:${row.row_id}`],
          ["Type", row.event_type],
          ["Aggregate", aggregate(row)],
          ["Committed", row.committed_at && <Time at={row.committed_at} both />],
          ["Parked", <Time at={row.parked_at} both />],
        ]}
      />
      <h3>Columns, as they were parked</h3>
      <table class="headers">
        <tbody>
          {columns.map((column) => (
            <tr key={column.name}>
              <th scope="row">
                {column.name}
                <span class="muted"> {column.type}</span>
              </th>
              <td class="mono">{column.value ?? (column.base64 ? `base64: ${column.base64}` : <span class="muted">NULL</span>)}</td>
            </tr>
          ))}
        </tbody>
      </table>
      {row.truncated && (
        <p class="muted">
          Long values are cut. <code>tidegate parked show {row.id} --full</code> prints them whole.
        </p>
      )}
      {!columns.length && (
        <p class="muted">
          {hidden ? "Values are not shown: the console runs with --no-payloads." : "The row was parked without its values."}
        </p>
      )}
    </>
  );
}

function stateText(row) {
  switch (row.state) {
    case "parked":
      return "It cannot be published. Retry or discard it.";
    case "waiting":
      return row.waits_behind ? `It waits behind parked row ${row.waits_behind}.` : "It waits for its next try.";
    case "discarded":
      return "It was discarded, and is never published.";
    case "released":
      return "It was published.";
    default:
      return row.state;
  }
}

function Confirm({ action, rows, busy, onYes, onNo }) {
  const dialog = useRef();
  const cancel = useRef();
  useLayoutEffect(() => {
    const shown = dialog.current;
    shown.showModal();
    cancel.current.focus();
    return () => shown.close(); // restores the focus
  }, []);
  const one = rows.length === 1;
  const what = one ? `row ${rows[0].id}` : `${count(rows.length)} rows`;
  return (
    <dialog
      ref={dialog}
      onCancel={(e) => {
        e.preventDefault();
        busy || onNo();
      }}
      aria-labelledby="question"
    >
      <h2 id="question">{action === "retry" ? `Retry ${what}?` : `Discard ${what}?`}</h2>
      {one && (
        <p class="mono">
          {rows[0].table}:{rows[0].row_id}, {aggregate(rows[0])}
        </p>
      )}
      {action === "retry" ? (
        <>
          <p>
            The bridge publishes {one ? "it" : "them"} now, and then the rows that wait behind {one ? "it" : "them"}, in order.
          </p>
          <p>Fix the cause first, or correct the row in its outbox. A row that still cannot be published stays parked, with the new reason.</p>
        </>
      ) : (
        <>
          <p>
            <strong>{one ? "Its event is" : "Their events are"} never published.</strong> This cannot be undone.
          </p>
          <p>The rows that wait behind {one ? "it" : "them"} are published.</p>
        </>
      )}
      <div class="actions">
        <button type="button" class={action === "discard" ? "danger solid" : "solid"} disabled={busy} onClick={onYes}>
          {busy ? "Waiting for the bridge…" : action === "retry" ? "Retry" : "Discard"}
        </button>
        <button type="button" disabled={busy} onClick={onNo} ref={cancel}>
          Cancel
        </button>
      </div>
    </dialog>
  );
}

function Outcome({ outcome, onClose }) {
  if (!outcome) return null;
  if (outcome.error) return <Failure error={outcome.error} onClose={onClose} />;
  const { action, ids, answer } = outcome;
  const refused = Object.entries(answer.refused ?? {});
  const level = refused.length ? "bad" : answer.answered ? "ok" : "warn";
  return (
    <div class={`outcome ${level}`} role="status">
      <Level level={level} />
      <div>
        {answer.done > 0 && (
          <p>
            <strong>
              {plural(answer.done, "row")} {action === "retry" ? "published" : "discarded"}.
            </strong>
          </p>
        )}
        {!answer.answered && (
          <p>
            <strong>The bridge has not answered yet.</strong> It carries out the request for {plural(ids.length, "row")} when it runs. Look
            at the list again later.
          </p>
        )}
        {refused.slice(0, 5).map(([id, why]) => (
          <p key={id}>
            <strong>Row {id} was refused:</strong> {why}
          </p>
        ))}
        {refused.length > 5 && <p>{plural(refused.length - 5, "more was", "more were")} refused. The list shows the reasons.</p>}
      </div>
      <button type="button" class="close" onClick={onClose} aria-label="Close">
        ×
      </button>
    </div>
  );
}
