// The state of the page is in the URL's hash, as #view?name=value, so that a view can be reloaded and sent.
import { useEffect, useState } from "preact/hooks";

export function route() {
  const [view, query] = location.hash.slice(1).split("?");
  return { view: view || "overview", params: Object.fromEntries(new URLSearchParams(query)) };
}

export function useRoute() {
  const [current, set] = useState(route);
  useEffect(() => {
    const update = () => set(route());
    addEventListener("hashchange", update);
    return () => removeEventListener("hashchange", update);
  }, []);
  return current;
}

export function link(view, params = {}) {
  const query = new URLSearchParams(Object.entries(params).filter(([, value]) => value)).toString();
  return `#${view}${query ? `?${query}` : ""}`;
}

// linkWith returns the link to the present view, with changed parameters.
export function linkWith(changes) {
  const { view, params } = route();
  return link(view, { ...params, ...changes });
}

// setParams changes parameters of the present view, without a new entry in the browser's history.
export function setParams(changes) {
  const next = linkWith(changes);
  if (next === location.hash) return;
  history.replaceState(history.state, "", next);
  dispatchEvent(new Event("hashchange"));
}
