// The panel for details, beside a list or, on a narrow screen, below the list's fields.
import type { ComponentChildren } from "preact";
import { useLayoutEffect, useRef } from "preact/hooks";
import { linkWith, setParams } from "./route.js";

interface Props {
  title: string;
  subject: string; // what is shown; another one starts afresh, and takes the focus again
  closed: Record<string, string>; // the changes of the route that close the panel
  children: ComponentChildren;
}

const isSearching = () => document.activeElement?.matches("input[type=search]");

// Panel takes the focus, unless the user is typing a search, and gives it back at its end. Esc and the browser's Back close it.
export function Panel({ title, subject, closed, children }: Props) {
  const panel = useRef<HTMLElement>(null);
  const opener = useRef<HTMLElement | null>(null);

  useLayoutEffect(() => {
    if (!history.state?.below) addEntry(linkWith(closed));
    return () => queueMicrotask(() => isSearching() || opener.current?.focus()); // by then a narrow screen shows the list again
  }, []);

  useLayoutEffect(() => {
    const focused = document.activeElement as HTMLElement;
    if (focused !== document.body && !panel.current?.contains(focused)) opener.current = focused;
    panel.current?.scrollTo(0, 0);
    if (!isSearching()) panel.current?.focus();
  }, [subject]);

  const close = () => (history.state?.below === linkWith(closed) ? history.back() : setParams(closed));
  return (
    <aside class="panel" aria-label={title} tabIndex={-1} ref={panel}>
      <header>
        <h2>{title}</h2>
        <button type="button" class="close" data-close onClick={close} aria-label="Close (Esc)" title="Close (Esc)">
          ×
        </button>
      </header>
      <div class="content" key={subject}>
        {children}
      </div>
    </aside>
  );
}

// addEntry puts a link before the present entry of the browser's history, so that Back leads there.
function addEntry(below: string) {
  const present = location.hash;
  history.replaceState(null, "", below);
  history.pushState({ below }, "", present);
}
