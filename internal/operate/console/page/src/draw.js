// Drawing an area on the map.
import L from "leaflet";
import { colours } from "./points.js";

// startDrawing lets the user draw, calls done with the corners, or with nothing if Esc was pressed, and returns how to end it.
export function startDrawing(map, kind, done) {
  const element = map.getContainer();
  const style = { color: colours(element)("warn"), weight: 2, interactive: false };
  const corners = [];
  const sketch = L.polygon([], style).addTo(map);
  const at = (event) => map.mouseEventToLatLng(event);
  const finish = () => {
    const enough = kind === "rectangle" ? corners.length === 2 && !corners[0].equals(corners[1]) : corners.length > 2;
    if (enough) done(kind === "rectangle" ? rectangle(...corners) : corners);
  };
  const onDown = (event) => {
    if (event.button || event.target.closest(".leaflet-control")) return;
    event.stopPropagation();
    if (kind === "rectangle") {
      element.setPointerCapture(event.pointerId);
      corners[0] = at(event);
      return;
    }
    const first = corners[0] && map.latLngToContainerPoint(corners[0]);
    if (first?.distanceTo(map.mouseEventToContainerPoint(event)) < 12 && corners.length > 2) return finish();
    corners.push(at(event));
    sketch.setLatLngs(corners);
  };
  const onMove = (event) => {
    if (!corners.length) return;
    sketch.setLatLngs(kind === "rectangle" ? rectangle(corners[0], at(event)) : [...corners, at(event)]);
  };
  const onUp = (event) => {
    if (kind !== "rectangle" || !corners.length) return;
    corners[1] = at(event);
    finish();
  };
  const onKey = (event) => {
    if (event.key === "Enter") finish();
    if (event.key !== "Escape") return;
    event.stopPropagation();
    done();
  };
  const events = { pointerdown: onDown, pointermove: onMove, pointerup: onUp };
  for (const [name, f] of Object.entries(events)) element.addEventListener(name, f, true);
  addEventListener("keydown", onKey, true);
  map.dragging.disable();
  map.doubleClickZoom.disable();
  map.isDrawing = true;
  return () => {
    for (const [name, f] of Object.entries(events)) element.removeEventListener(name, f, true);
    removeEventListener("keydown", onKey, true);
    sketch.remove();
    map.dragging.enable();
    map.doubleClickZoom.enable();
    setTimeout(() => (map.isDrawing = false)); // after the click that has ended the drawing
  };
}

function rectangle(a, b) {
  return [L.latLng(a.lat, a.lng), L.latLng(a.lat, b.lng), L.latLng(b.lat, b.lng), L.latLng(b.lat, a.lng)];
}
