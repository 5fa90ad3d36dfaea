// The frame of the page: views, keys, colours, and whether the console still answers.
import { render } from "preact";
import { useEffect, useErrorBoundary, useState } from "preact/hooks";
import { Checks } from "./checks.jsx";
import { Consumers, ConsumersBadge } from "./consumers.tsx";
import { Events } from "./events.jsx";
import { time } from "./format.js";
import { live, onNews, start, useLive } from "./live.js";
import { Overview } from "./overview.jsx";
import { Parked } from "./parked.jsx";
import { Failure } from "./parts.jsx";
import { watchConsumers, withConsumers } from "./report.ts";
import { link, useRoute } from "./route.js";

const allViews = [
  ["overview", "Overview", Overview],
  ["events", "Events", Events],
  ["map", "Map", MapLoader],
  ["parked", "Parked", Parked],
  ["checks", "Checks", Checks],
  ["consumers", "Consumers", Consumers],
];

// shownViews leaves out the map unless the source may have geometries.
function shownViews() {
  const hasPlaces = live.hello?.outboxes?.some((o) => o.kind === "feature") || live.features.length > 0;
  return allViews.filter(([name]) => name !== "map" || hasPlaces);
}

// MapLoader loads the map, its libraries and the outlines of the countries when the map is first opened.
let LoadedMap;
function MapLoader(props) {
  const [, loaded] = useState(false);
  const [failed, fail] = useState(false);
  useEffect(() => {
    if (LoadedMap) return;
    const style = Object.assign(document.createElement("link"), { rel: "stylesheet", href: "map.css" });
    const styled = new Promise((done) => (style.onload = style.onerror = done));
    document.head.append(style);
    Promise.all([import("./map.jsx"), styled]).then(
      ([module]) => {
        LoadedMap = module.MapView;
        loaded(true);
      },
      () => fail(true),
    );
  }, []);
  if (failed) return <p class="empty">The map could not be loaded. Reload the page.</p>;
  return LoadedMap ? <LoadedMap {...props} /> : <p class="empty">Loading the map…</p>;
}

function Connection() {
  const { link: state, lostSince, status } = useLive();
  if (state === "open" || (state === "connecting" && !lostSince)) return null;
  return (
    <div class="banner" role="alert">
      {state === "refused"
        ? "This page is no longer signed in. Open the address that tidegate console has printed."
        : `Connection to the console lost at ${time(lostSince)}. Reconnecting…`}
      {status && ` The page shows the state of ${time(status.at)}.`}
    </div>
  );
}

const dark = matchMedia("(prefers-color-scheme: dark)");
const themes = { auto: "Auto", light: "Light", dark: "Dark" };

// Theme switches the colours. data-theme is light or dark; charts and map draw again at the event "theme".
function Theme() {
  const [theme, set] = useState(() => localStorage.getItem("tidegate-theme") ?? "auto");
  useEffect(() => {
    const apply = () => {
      document.documentElement.dataset.theme = theme === "auto" ? (dark.matches ? "dark" : "light") : theme;
      dispatchEvent(new Event("theme"));
    };
    apply();
    localStorage.setItem("tidegate-theme", theme);
    dark.addEventListener("change", apply);
    return () => dark.removeEventListener("change", apply);
  }, [theme]);
  const names = Object.keys(themes);
  const next = names[(names.indexOf(theme) + 1) % names.length];
  return (
    <button
      type="button"
      class="quiet"
      onClick={() => set(next)}
      title="Colours"
      aria-label={`Colours: ${themes[theme]}. Switch to ${themes[next]}`}
    >
      ◐ {themes[theme]}
    </button>
  );
}

// Guard shows a message in place of a view that has failed.
function Guard({ children }) {
  const [error, reset] = useErrorBoundary((cause) => console.error(cause));
  useEffect(() => {
    addEventListener("hashchange", reset);
    return () => removeEventListener("hashchange", reset);
  }, []);
  return error ? <Failure error={{ message: `This view cannot be shown: ${error.message}`, hint: "Open it again from the menu." }} /> : children;
}

function App() {
  const { view, params } = useRoute();
  const { hello, status, link: state } = useLive();
  const views = shownViews();
  const [, title, View] = views.find(([name]) => name === view) ?? views[0];
  const parked = status?.bridge?.parked;
  return (
    <>
      <header class="top">
        <a class="brand" href="#overview">
          tidegate
        </a>
        <nav aria-label="Views">
          {views.map(([name, label, V], i) => (
            <a key={name} href={link(name)} aria-current={V === View ? "page" : undefined} title={`Key ${i + 1}`}>
              {label}
              {name === "parked" && parked > 0 && <span class="badge">{parked > 999 ? "999+" : parked}</span>}
              {name === "consumers" && <ConsumersBadge />}
            </a>
          ))}
        </nav>
        <span class="source" title={hello && `tidegate ${hello.version}`}>
          {hello && (
            <>
              {hello.source}
              {hello.read_only && " · read only"}
            </>
          )}
        </span>
        <Theme />
      </header>
      <Connection />
      <main class={state === "open" ? "" : "stale"} aria-label={title}>
        <Guard>
          <View params={params} />
        </Guard>
      </main>
    </>
  );
}

// Keys: digits switch the views, / focuses the search, Esc closes.
addEventListener("keydown", (event) => {
  if (event.ctrlKey || event.metaKey || event.altKey || document.querySelector("dialog[open]")) return;
  const typing = event.target.matches("input, textarea, select");
  const views = shownViews();
  if (event.key === "Escape") {
    if (typing) return event.target.blur();
    document.querySelector("[data-close]")?.click();
  } else if (!typing && views[event.key - 1]) {
    location.hash = link(views[event.key - 1][0]);
  } else if (!typing && event.key === "/") {
    const search = document.querySelector("[data-search]");
    if (!search) return;
    event.preventDefault();
    search.focus();
    search.select();
  }
});

// The tab shows the verdict too: in its title, and by the shape and colour of its icon.
const icons = {
  ok: '<circle cx="8" cy="8" r="7" fill="%s"/>',
  warn: '<path d="M8 1l7 13H1z" fill="%s"/>',
  bad: '<rect x="1" y="1" width="14" height="14" fill="%s"/>',
};
const colours = { ok: "#1f9d5c", warn: "#d98a00", bad: "#d63a3f" };
let shown;
function showInTab() {
  const verdict = live.status && withConsumers(live.status.verdict);
  const lost = live.link !== "open";
  const level = lost ? "warn" : verdict?.level;
  const title = lost ? "Connection lost" : verdict?.title;
  if (!icons[level] || shown === level + title) return;
  shown = level + title;
  document.title = `${level === "ok" ? "" : level === "warn" ? "⚠ " : "✖ "}${title} – tidegate`;
  const svg = `<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 16 16">${icons[level].replace("%s", colours[level])}</svg>`;
  document.querySelector("link[rel=icon]").href = `data:image/svg+xml,${encodeURIComponent(svg)}`;
}
onNews(showInTab);
setInterval(showInTab, 2000); // a tab in the background gets no frames, and so no news

start();
watchConsumers();
render(<App />, document.getElementById("app"));
