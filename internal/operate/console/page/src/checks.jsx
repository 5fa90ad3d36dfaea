// Checks runs tidegate doctor, and lists its findings, the worst first.
import { useAnswer } from "./answer.tsx";
import { post } from "./api.js";
import { plural, time } from "./format.js";
import { Failure, Fixes, Level } from "./parts.jsx";

const groups = [
  ["fail", "Must be fixed", "The bridge would not start, would stop, or would do harm."],
  ["warn", "At risk", "It works, but something is at risk."],
  ["unknown", "Could not be checked", ""],
  ["ok", "No problem found", ""],
];

let last; // the result stays when another view is opened

async function runChecks(signal) {
  const { findings } = await post("api/checks", {}, signal);
  return { findings, at: new Date().toISOString() };
}

export function Checks() {
  const { data, error, loading, again } = useAnswer(async (signal) => (last ??= await runChecks(signal)), []);
  const runAgain = () => {
    last = null;
    again();
  };
  const of = (level) => (data?.findings ?? []).filter((finding) => finding.level === level);
  const failed = of("fail").length;
  const risky = of("warn").length;
  const level = failed ? "bad" : risky ? "warn" : "ok";
  return (
    <div class="checks">
      <header>
        {data && <Level level={level} />}
        <h1 aria-live="polite">
          {loading
            ? "Checking PostgreSQL and NATS…"
            : !data
              ? "Checks"
              : failed
                ? `${plural(failed, "check")} failed`
                : risky
                  ? plural(risky, "warning")
                  : "No problem found"}
        </h1>
        {data && <span class="muted">checked at {time(data.at)}</span>}
        <button type="button" disabled={loading} onClick={runAgain}>
          Run again
        </button>
        <span class="muted">The checks change nothing.</span>
      </header>
      <Failure error={error} />
      {data &&
        groups.map(([name, title, note]) => {
          const findings = of(name);
          if (!findings.length) return null;
          return (
            <details
              key={name}
              open={name === level || (name !== "ok" && findings.length <= 10) || name === "fail"}
              class={`group ${name}`}
            >
              <summary>
                <Level level={name} /> {title}{" "}
                <span class="muted">
                  {findings.length}
                  {note && ` · ${note}`}
                </span>
              </summary>
              <ul>
                {findings.map((finding) => (
                  <li key={finding.check + (finding.object ?? "")}>
                    <div class="check">
                      <code>{finding.check}</code>
                      {finding.object && <span class="mono muted">{finding.object}</span>}
                    </div>
                    <div>
                      <p>{finding.seen}</p>
                      {finding.why && name !== "ok" && <p class="muted">{finding.why}</p>}
                      <Fixes fixes={finding.fix} />
                    </div>
                  </li>
                ))}
              </ul>
            </details>
          );
        })}
    </div>
  );
}
