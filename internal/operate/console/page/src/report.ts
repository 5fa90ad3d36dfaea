// The report on the consumers, which all views share, and its part in the verdict.
import { always, keepFresh, type Loaded } from "./answer.js";
import { get } from "./api.js";
import { count } from "./format.js";
import { changed, useLive } from "./live.js";
import { link } from "./route.js";

export type Urgency = "ok" | "unknown" | "warn" | "critical";

export interface Identity {
  name: string;
  kind: "jetstream" | "inbox";
  stream: string;
  database?: string;
}

export interface Wait {
  problem: string;
  reason?: string;
  since?: string;
}

export interface Consumer extends Identity {
  program?: string;
  state: string;
  level: Urgency;
  problem?: string;
  behind: number | null;
  behind_at_most: boolean;
  oldest_unfinished_at?: string;
  oldest_unread_at?: string;
  oldest_unread_is_estimate?: boolean;
  expires_at?: string;
  failing: number;
  waiting: number;
  error?: string;
  failing_msg_id?: string;
  waits_for_application?: Wait;
  advice?: string;
  next?: string;
}

export interface Unseen {
  what: string;
  hint?: string;
}

export interface Report {
  level: Urgency;
  summary: string;
  at: string;
  consumers: Consumer[];
  only_in_nats?: Consumer[] | null;
  unseen: Unseen[];
}

interface Finding {
  level: "warn" | "bad";
  title: string;
  why: string;
  link?: { href: string; text: string };
}

interface Verdict {
  level: "ok" | "warn" | "bad";
  title: string;
  findings: Finding[];
}

let last: Loaded<Report> = {};

// watchConsumers keeps the report fresh, also in a hidden tab, whose title shows the verdict.
export function watchConsumers() {
  const show = (loaded: Loaded<Report>) => {
    last = loaded;
    changed();
  };
  keepFresh((signal) => get("api/consumers", {}, signal), show, always);
}

export function useReport() {
  useLive();
  return { report: last.data, error: last.error };
}

// listed returns the judged consumers, and then those whose tables are in an unknown database.
export const listed = (report?: Report): Consumer[] => [...(report?.consumers ?? []), ...(report?.only_in_nats ?? [])];

// inTrouble returns the consumers that need a person, the worst first.
export function inTrouble(report?: Report): Consumer[] {
  return listed(report).filter((c) => c.level === "warn" || c.level === "critical");
}

export const troubleTitle = (n: number) => (n === 1 ? "1 consumer is in trouble" : `${count(n)} consumers are in trouble`);

function consumersFinding(): Finding | undefined {
  if (last.error) return { level: "warn", title: "The consumers cannot be read", why: last.error.message };
  const troubled = inTrouble(last.data);
  if (troubled.length === 0) return undefined;
  const [worst] = troubled;
  return {
    level: worst.level === "critical" ? "bad" : "warn",
    title: troubleTitle(troubled.length),
    why: `${worst.name}: ${worst.problem}.`,
    link: { href: link("consumers"), text: "See what to do" },
  };
}

// withConsumers adds the consumers to the verdict on publishing. At the same level, publishing comes first.
export function withConsumers(verdict: Verdict): Verdict {
  const added = consumersFinding();
  if (!added) return verdict;
  const all = [...verdict.findings, added];
  const findings = [...all.filter((f) => f.level === "bad"), ...all.filter((f) => f.level !== "bad")];
  return { level: findings[0].level, title: findings[0].title, findings };
}
