// Map shows where events happen, and turns a drawn area into subject filters.
import L from "leaflet";
import { useEffect, useLayoutEffect, useRef, useState } from "preact/hooks";
import { post } from "./api.js";
import { EventDetail } from "./detail.jsx";
import { startDrawing } from "./draw.js";
import { plural } from "./format.js";
import { live, onNews, useLive } from "./live.js";
import { Copy, Failure, Panel, useLoad } from "./parts.jsx";
import { colours, showPoints, still } from "./points.js";
import { setParams } from "./route.js";
import { borders, land } from "./world.js";

const latLng = ([lon, lat]) => [lat, lon];

export function MapView({ params }) {
  const box = useRef();
  const map = useRef();
  const selected = useRef();
  selected.current = params.e;
  const [drawing, draw] = useState(""); // rectangle or polygon
  const { hello, features } = useLive();

  useLayoutEffect(() => {
    const [lat, lon, zoom] = (params.at ?? "").split(",").map(Number);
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
    }).setView(zoom ? [lat, lon] : [25, 10], zoom || 2));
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
    let placed = Boolean(zoom);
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
  useLayer(map, params.e && geometry, "accent");
  const area = params.area && { type: "Polygon", coordinates: [closed(params.area.split(";").map((p) => p.split(",").map(Number)))] };
  useLayer(map, area, "warn");

  useLayoutEffect(() => {
    if (!drawing) return;
    return startDrawing(map.current, drawing, (corners) => {
      draw("");
      if (corners) setParams({ area: corners.map(({ lat, lng }) => `${lng.toFixed(5)},${lat.toFixed(5)}`).join(";"), e: "" });
    });
  }, [drawing]);

  const outboxes = (hello?.outboxes ?? []).filter((o) => o.kind === "feature");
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
        <div class={`frame ${drawing && "drawing"}`}>
          <div class="map" ref={box} aria-label="Map of events" />
        </div>
      </div>
      {params.e ? (
        <Panel title="Event" onClose={() => setParams({ e: "" })}>
          <EventDetail name={params.e} onGeometry={setGeometry} />
        </Panel>
      ) : area && outboxes.length > 0 ? (
        <Panel title="Subject filters" onClose={() => setParams({ area: "" })}>
          <Filters geometry={area} outboxes={outboxes} />
        </Panel>
      ) : null}
    </div>
  );
}

const closed = (ring) => [...ring, ring[0]];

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
  const { data, error, loading } = useLoad((signal) => post("api/area", { geometry, outbox }, signal), [JSON.stringify(geometry), outbox]);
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
      {!data && loading && <p class="empty">Computing…</p>}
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
