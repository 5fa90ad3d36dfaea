// Map shows where events happen, and turns a drawn area into subject filters.
import L from "leaflet";
import { useEffect, useLayoutEffect, useRef, useState } from "preact/hooks";
import { useAnswer } from "./answer.tsx";
import { post } from "./api.js";
import { EventDetail } from "./detail.jsx";
import { startDrawing } from "./draw.js";
import { plural } from "./format.js";
import { live, onNews, useLive } from "./live.js";
import { Panel } from "./panel.tsx";
import { Copy, Failure } from "./parts.jsx";
import { Places } from "./places.tsx";
import { colours, showPoints, still } from "./points.js";
import { setParams } from "./route.js";
import { borders, land } from "./world.js";

const latLng = ([lon, lat]) => [lat, lon];

const numbers = (text) => text.split(",").map(Number.parseFloat);
const isPlace = (lon, lat) => Math.abs(lon) <= 1e4 && Math.abs(lat) <= 90;

// startOf returns the centre and the zoom in the text lat,lon,zoom, or null.
function startOf(text = "") {
  const [lat, lon, zoom] = numbers(text);
  return isPlace(lon, lat) && zoom > 0 ? { centre: [lat, lon], zoom } : null;
}

// areaOf returns the polygon with the corners lon,lat;lon,lat;…, or null.
function areaOf(text = "") {
  const corners = text.split(";").map(numbers);
  const valid = corners.length > 2 && corners.every((corner) => corner.length === 2 && isPlace(...corner));
  return valid ? { type: "Polygon", coordinates: [[...corners, corners[0]]] } : null;
}

const notAnArea = {
  message: "The area in this page's address cannot be read.",
  hint: "Draw it again, or write at least three corners as longitude,latitude with semicolons between them.",
};

export function MapView({ params }) {
  const box = useRef();
  const map = useRef();
  const selected = useRef();
  selected.current = params.e;
  const [drawing, draw] = useState(""); // rectangle or polygon
  const { hello, features } = useLive();

  useLayoutEffect(() => {
    const start = startOf(params.at);
    const m = (map.current = L.map(box.current, {
      preferCanvas: true,
      worldCopyJump: true,
      zoomControl: false,
      attributionControl: false,
      zoomAnimation: !still.matches,
      maxBounds: [
        [-90, -1e4],
        [90, 1e4],
      ],
      minZoom: 1,
      maxZoom: 19,
    }).setView(start?.centre ?? [25, 10], start?.zoom ?? 2));
    L.control.attribution({ prefix: "Places: GeoNames. Outlines: Natural Earth" }).addTo(m);
    L.control.zoom({ position: "bottomright" }).addTo(m);
    L.control.scale({ position: "bottomright", imperial: false }).addTo(m);
    let base;
    const paint = () => {
      const colour = colours(box.current);
      base?.remove();
      base = L.layerGroup([
        L.geoJSON(land, { interactive: false, style: { fillColor: colour("land"), fillOpacity: 1, color: colour("coast"), weight: 1 } }),
        L.geoJSON(borders, { interactive: false, style: { color: colour("coast"), weight: 0.7 } }),
      ]).addTo(m);
    };
    paint();
    const points = showPoints(m, selected);
    let placed = Boolean(start);
    const fit = () => {
      if (placed || !live.features.length) return;
      placed = true;
      m.fitBounds(L.latLngBounds(live.features.map((event) => latLng(event.point ?? event.previous))).pad(0.15), {
        maxZoom: 13,
        animate: false,
      });
    };
    const stopFit = onNews(fit);
    fit();
    m.on("moveend", () => {
      const at = m.getCenter().wrap();
      if (placed) setParams({ at: [at.lat.toFixed(4), at.lng.toFixed(4), m.getZoom()].join() });
    });
    m.on("dragstart zoomstart", () => (placed = true));
    const repaint = () => (paint(), points.redraw());
    addEventListener("theme", repaint);
    const resized = new ResizeObserver(() => m.invalidateSize({ animate: false }));
    resized.observe(box.current);
    return () => {
      stopFit();
      points.stop();
      resized.disconnect();
      removeEventListener("theme", repaint);
      m.remove();
    };
  }, []);

  // The geometry of the selected event, and the area.
  const [geometry, setGeometry] = useState(null);
  useLayer(map, geometry, "accent");
  const area = areaOf(params.area);
  useLayer(map, area, "warn");

  useLayoutEffect(() => {
    if (!drawing) return;
    return startDrawing(map.current, drawing, (corners) => {
      draw("");
      if (corners) setParams({ area: corners.map(({ lat, lng }) => `${lng.toFixed(5)},${lat.toFixed(5)}`).join(";"), e: "" });
    });
  }, [drawing]);

  const outboxes = (hello?.outboxes ?? []).filter((o) => o.kind === "feature");
  const inView = () => {
    const bounds = map.current.getBounds();
    const nearest = ([lon, lat]) => [lat, lon + 360 * Math.round((bounds.getCenter().lng - lon) / 360)]; // the world repeats
    return live.features.filter((event) => bounds.contains(nearest(event.point ?? event.previous)));
  };
  const tool = (name, text) => (
    <button type="button" aria-pressed={drawing === name} onClick={() => draw(drawing === name ? "" : name)}>
      {text}
    </button>
  );
  return (
    <div class="split">
      <div class="list">
        <h1 class="unseen">Map</h1>
        <div class="state">
          <span role="status">
            {drawing === "rectangle"
              ? "Drag from corner to corner. Esc cancels."
              : drawing === "polygon"
                ? "Click the corners. Click the first one again, or press Enter, to finish."
                : features.length
                  ? `The last ${plural(features.length, "event")} with a place`
                  : "No event with a place yet"}
          </span>
          {outboxes.length > 0 && (
            <span class="actions">
              Subject filters of an area: {tool("rectangle", "Draw a rectangle")} {tool("polygon", "Draw a polygon")}
            </span>
          )}
        </div>
        {params.area && !area && <Failure error={notAnArea} onClose={() => setParams({ area: "" })} />}
        <div class={`frame ${drawing && "drawing"}`}>
          <Places inView={inView} current={params.e} />
          <div class="map" ref={box} aria-label="Map of events" />
        </div>
      </div>
      {params.e ? (
        <Panel title="Event" subject={params.e} closed={{ e: "" }}>
          <EventDetail name={params.e} onGeometry={setGeometry} />
        </Panel>
      ) : area && outboxes.length > 0 ? (
        <Panel title="Subject filters" subject={params.area} closed={{ area: "" }}>
          <Filters geometry={area} outboxes={outboxes} />
        </Panel>
      ) : null}
    </div>
  );
}

function useLayer(map, geometry, name) {
  useEffect(() => {
    if (!geometry) return;
    const colour = colours(map.current.getContainer())(name);
    const style = { color: colour, weight: 2, fillOpacity: 0.12 };
    const layer = L.geoJSON(geometry, {
      interactive: false,
      style,
      pointToLayer: (_, at) => L.circleMarker(at, { ...style, radius: 9, interactive: false }),
    });
    layer.addTo(map.current);
    return () => layer.remove();
  }, [JSON.stringify(geometry)]);
}

function Filters({ geometry, outboxes }) {
  const [outbox, setOutbox] = useState(outboxes[0].table);
  const { data, error } = useAnswer((signal) => post("api/area", { geometry, outbox }, signal), [geometry, outbox]);
  return (
    <>
      {outboxes.length > 1 && (
        <label>
          <span>Layer</span>{" "}
          <select value={outbox} onChange={(e) => setOutbox(e.target.value)}>
            {outboxes.map((o) => (
              <option key={o.table}>{o.table}</option>
            ))}
          </select>
        </label>
      )}
      <Failure error={error} />
      {!data && !error && <p class="empty">Computing…</p>}
      {data && (
        <>
          <p>
            A consumer with {data.filters.length === 1 ? "this filter" : `these ${data.filters.length} filters`} receives every event of a
            feature in the area, and some from at most {margin(data.margin_metres)} around it.
          </p>
          <div class="actions">
            <Copy text={data.filters.join("\n")} label="Copy as lines" />
            <Copy text={JSON.stringify(data.filters)} label="Copy as JSON" />
          </div>
          <pre tabIndex="0">{data.filters.join("\n")}</pre>
          <p class="muted">The cells have H3 resolution {data.resolution}.</p>
        </>
      )}
    </>
  );
}

const margin = (metres) => (metres >= 1000 ? `${+(metres / 1000).toFixed(1)} km` : `${Math.round(metres)} m`);
