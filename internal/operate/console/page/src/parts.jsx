// Small parts that all views use.
import { useEffect, useState } from "preact/hooks";
import { time, utc } from "./format.js";

const shapes = {
  ok: (
    <>
      <circle cx="8" cy="8" r="8" />
      <path d="M4.5 8.3l2.4 2.4 4.6-5" />
    </>
  ),
  warn: (
    <>
      <path class="fill" d="M8 .8 16 15H0z" />
      <path d="M8 5.8v4M8 12.2v.1" />
    </>
  ),
  bad: (
    <>
      <rect width="16" height="16" rx="3" />
      <path d="M5 5l6 6M11 5l-6 6" />
    </>
  ),
  unknown: (
    <>
      <circle cx="8" cy="8" r="8" />
      <path d="M5.9 6.2a2.1 2.1 0 1 1 2.9 2c-.6.3-.8.7-.8 1.3M8 11.9v.1" />
    </>
  ),
};
const words = { ok: "OK", warn: "Warning", bad: "Problem", unknown: "Unknown" };

// Level shows a level by shape, colour and, for screen readers, a word.
export function Level({ level }) {
  const name = level === "fail" ? "bad" : level in shapes ? level : "unknown";
  return (
    <svg class={`level ${name}`} viewBox="0 0 16 16" role="img" aria-label={words[name]}>
      {shapes[name]}
    </svg>
  );
}

async function toClipboard(text) {
  if (navigator.clipboard) return navigator.clipboard.writeText(text);
  const area = document.createElement("textarea"); // a page over plain HTTP from another host has no clipboard API
  area.value = text;
  document.body.append(area);
  area.select();
  const copied = document.execCommand("copy");
  area.remove();
  if (!copied) throw new Error("copying is not allowed");
}

export function Copy({ text, label = "Copy", what }) {
  const [state, set] = useState("");
  useEffect(() => {
    if (!state) return;
    const timer = setTimeout(() => set(""), 1500);
    return () => clearTimeout(timer);
  }, [state]);
  const copy = (event) => {
    event.stopPropagation();
    toClipboard(text).then(
      () => set("Copied"),
      () => set("Not copied"),
    );
  };
  return (
    <button type="button" class="copy" onClick={copy} aria-label={what && !state ? `${label} ${what}` : undefined}>
      <span aria-live="polite">{state || label}</span>
    </button>
  );
}

// Time shows a time in the reader's zone. UTC is shown on pointing at it or, with both, next to it.
export function Time({ at, both }) {
  if (!at) return "–";
  return (
    <time dateTime={at} title={utc(at)}>
      {time(at)}
      {both && <span class="muted"> ({utc(at)})</span>}
    </time>
  );
}

const kinds = {
  command: "Run",
  nats: "Run as the administrator of NATS",
  sql: "Run in the source database",
  config: "Set in tidegate.yaml",
  "pg_hba.conf": "Insert into pg_hba.conf, before all other lines",
  "nats.conf": "Add to the configuration of nats-server",
};

// Fixes lists what to do. Everything but manual work can be copied.
export function Fixes({ fixes }) {
  if (!fixes?.length) return null;
  return (
    <ol class="fixes">
      {fixes.map((fix, i) => (
        <li key={fix.text}>
          {kinds[fix.kind] ? (
            <>
              {fix.kind !== fixes[i - 1]?.kind && <span class="kind">{kinds[fix.kind]}</span>}
              <div class="code">
                <code>{fix.text}</code>
                <Copy text={fix.text} />
              </div>
            </>
          ) : (
            <span>{fix.text}</span>
          )}
        </li>
      ))}
    </ol>
  );
}

export function Failure({ error, onClose }) {
  if (!error) return null;
  return (
    <div class="failure" role="alert">
      <Level level="bad" />
      <div>
        <strong>{error.message}</strong>
        {error.hint && <p>{error.hint}</p>}
      </div>
      {onClose && (
        <button type="button" class="close" onClick={onClose} aria-label="Close">
          ×
        </button>
      )}
    </div>
  );
}

// Fields is a list of names and values. Empty values are left out.
export function Fields({ rows }) {
  return (
    <dl class="fields">
      {rows
        .filter(([, value]) => value != null && value !== "" && value !== false)
        .map(([name, value, copy]) => (
          <div key={name}>
            <dt>{name}</dt>
            <dd>
              <span>{value}</span>
              {copy && <Copy text={copy} what={name} />}
            </dd>
          </div>
        ))}
    </dl>
  );
}
