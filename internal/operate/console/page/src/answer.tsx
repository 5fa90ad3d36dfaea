// Answers of the console's server: how they are loaded, kept fresh and dated.
import type { ComponentChildren } from "preact";
import { useEffect, useState } from "preact/hooks";
import { Failure, Time } from "./parts.jsx";

export interface Loaded<T> {
  data?: T;
  error?: Error & { status?: number };
  at?: string; // when the server was asked
}

export interface Answer<T> extends Loaded<T> {
  loading: boolean; // the user waits for it; a refresh in the background does not count
  again: () => void;
}

type Load<T> = (signal: AbortSignal) => Promise<T>;

// News returns a value that changes when an answer may have become false.
type News = () => unknown;

export const always: News = () => performance.now();
export const whileVisible: News = () => document.hidden || always();
const never: News = () => null;

// A load may scan a table. So the pause after it is ten times as long as it took, within these bounds.
const shortestPauseMillis = 2000;
const longestPauseMillis = 30_000;
const newsMillis = 250;
const typingMillis = 400;

const pause = (millis: number) => new Promise((done) => setTimeout(done, millis));

// mayHeal reports whether the same request may succeed later.
const mayHeal = (error: Loaded<unknown>["error"]) => error !== undefined && error.status !== 400 && error.status !== 404;

// keepFresh loads an answer, and loads it again after news or a failure, until signal ends that. A failure replaces the data, so that
// nothing stays green, and nobody acts on it.
export async function keepFresh<T>(load: Load<T>, show: (loaded: Loaded<T>) => void, news: News, signal = new AbortController().signal) {
  while (!signal.aborted) {
    const known = news();
    const began = new Date();
    const loaded: Loaded<T> = await load(signal).then(
      (data) => ({ data }),
      (error) => ({ error }),
    );
    if (signal.aborted) return;
    show({ ...loaded, at: began.toISOString() });

    const took = loaded.error ? 0 : Date.now() - began.getTime();
    await pause(Math.min(Math.max(10 * took, shortestPauseMillis), longestPauseMillis));
    while (!signal.aborted && !mayHeal(loaded.error) && news() === known) await pause(newsMillis);
  }
}

// useAnswer returns the answer to a question, and never that to an earlier one. question lists all that load depends on.
// If it is typed, loading waits for a pause, so that not every key starts a search.
export function useAnswer<T>(load: Load<T>, question: unknown[], { news = never, typed = false } = {}): Answer<T> {
  const key = JSON.stringify(question);
  const [round, setRound] = useState(0);
  const [last, setLast] = useState<{ key: string; round: number; loaded: Loaded<T> }>();
  const own = last?.key === key ? last : undefined;
  useEffect(() => {
    const stop = new AbortController();
    const show = (loaded: Loaded<T>) => setLast({ key, round, loaded });
    pause(typed && !own ? typingMillis : 0).then(() => keepFresh(load, show, news, stop.signal));
    return () => stop.abort();
  }, [key, round]);
  return { ...own?.loaded, loading: own?.round !== round, again: () => setRound((n) => n + 1) };
}

// AsOf shows the time of an answer, and a button that asks again.
export function AsOf({ answer }: { answer: Answer<unknown> }) {
  if (!answer.at) return null;
  return (
    <p class="asof">
      <span>
        As of <Time at={answer.at} both={false} />
      </span>
      <button type="button" class="copy" onClick={answer.again}>
        {answer.loading ? "Refreshing…" : "Refresh"}
      </button>
    </p>
  );
}

interface AnsweredProps<T> {
  answer: Answer<T>;
  waiting?: string;
  children: (data: T) => ComponentChildren;
}

// Answered shows that an answer is awaited, or its time with its failure or its data.
export function Answered<T>({ answer, waiting = "Loading…", children }: AnsweredProps<T>) {
  if (!answer.at) return <p class="empty">{waiting}</p>;
  return (
    <>
      <AsOf answer={answer} />
      {answer.error ? <Failure error={answer.error} onClose={undefined} /> : children(answer.data as T)}
    </>
  );
}
