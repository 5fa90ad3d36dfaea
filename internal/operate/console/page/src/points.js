// What is drawn over the map: events, degrees, and names.
import L from "leaflet";
import { keyOf } from "./lists.js";
import { live, onNews } from "./live.js";
import { setParams } from "./route.js";
import { cities, countries } from "./world.js";

const flash = 1200; // ms
export const still = matchMedia("(prefers-reduced-motion: reduce)");

// colours returns a function from the name of a CSS variable to its colour.
export function colours(element) {
  const style = getComputedStyle(element);
  return (name) => style.getPropertyValue(`--${name}`).trim();
}

// overlay calls draw(context, size, colour) for a canvas over the map, at most once a frame, whenever the map moves and when redraw is called.
function overlay(map, draw) {
  const canvas = L.DomUtil.create("canvas", "", map.getContainer());
  const context = canvas.getContext("2d");
  let frame = 0;
  const run = () => {
    frame = 0;
    const size = map.getSize();
    const scale = devicePixelRatio;
    const [width, height] = [Math.round(size.x * scale), Math.round(size.y * scale)];
    if (canvas.width !== width || canvas.height !== height) {
      Object.assign(canvas, { width, height });
      Object.assign(canvas.style, { width: `${size.x}px`, height: `${size.y}px` });
    }
    context.setTransform(scale, 0, 0, scale, 0, 0);
    context.clearRect(0, 0, size.x, size.y);
    draw(context, size, colours(canvas));
  };
  const redraw = () => (frame ||= requestAnimationFrame(run));
  map.on("move zoom resize viewreset", redraw);
  map.on("zoomanim", () => (canvas.style.opacity = 0)); // the canvas does not take part in the animation
  map.on("zoomend", () => (canvas.style.opacity = 1));
  redraw();
  const stop = () => {
    cancelAnimationFrame(frame);
    frame = -1; // removing the map moves it once more
  };
  return { redraw, stop };
}

// showPoints draws the events: new ones flash, and a line joins the places before and after a move.
export function showPoints(map, selected) {
  let spots = []; // what can be clicked: {x, y, event}
  const labels = overlay(map, (context, size, colour) => drawLabels(map, context, size, colour));
  const { redraw, stop } = overlay(map, (context, { x: width, y: height }, colour) => {
    const [accent, text] = ["accent", "text"].map(colour);
    const middle = map.getCenter().lng;
    const place = ([lon, lat]) => map.latLngToContainerPoint([lat, lon + 360 * Math.round((middle - lon) / 360)]);
    const now = performance.now();
    let moving = false;
    spots = [];
    const { features } = live;
    for (let i = features.length - 1; i >= 0; i--) {
      const event = features[i];
      const to = event.point && place(event.point);
      const from = event.previous && place(event.previous);
      const at = to ?? from;
      if (at.x < -50 || at.y < -50 || at.x > width + 50 || at.y > height + 50) continue;
      spots.push({ x: at.x, y: at.y, event });
      const fresh = still.matches ? 0 : Math.max(0, 1 - (now - event.here) / flash);
      moving ||= fresh > 0;
      const chosen = keyOf(event) === selected.current;
      context.globalAlpha = chosen ? 1 : 0.25 + 0.65 * (1 - i / features.length);
      context.strokeStyle = context.fillStyle = chosen ? text : accent;
      if (from && to) {
        context.lineWidth = 1.5;
        context.beginPath();
        context.moveTo(from.x, from.y);
        context.lineTo(to.x, to.y);
        context.stroke();
        circle(context, from, 2.5);
        context.stroke();
      }
      circle(context, at, chosen ? 6 : 4);
      to ? context.fill() : context.stroke(); // a deleted feature is a ring
      if (fresh) {
        context.globalAlpha = fresh;
        context.lineWidth = 2;
        circle(context, at, 5 + 18 * (1 - fresh));
        context.stroke();
      }
    }
    context.globalAlpha = 1;
    if (moving) setTimeout(redraw, 40); // 20 frames a second are enough for the rings
  });
  const nearest = (at) => {
    let best;
    let distance = 12;
    for (const spot of spots) {
      const d = Math.hypot(spot.x - at.x, spot.y - at.y);
      if (d <= distance) [best, distance] = [spot, d];
    }
    return best;
  };
  map.on("mousemove", (e) => {
    const spot = nearest(e.containerPoint);
    map.getContainer().classList.toggle("hit", Boolean(spot));
    map.getContainer().title = spot ? `${spot.event.type} ${spot.event.id}` : "";
  });
  map.on("click", (e) => {
    const spot = nearest(e.containerPoint);
    if (spot && !map.isDrawing) setParams({ e: keyOf(spot.event) });
    redraw();
  });
  const quiet = onNews(redraw);
  addEventListener("hashchange", redraw);
  return {
    redraw() {
      labels.redraw();
      redraw();
    },
    stop() {
      quiet();
      removeEventListener("hashchange", redraw);
      labels.stop();
      stop();
    },
  };
}

function circle(context, { x, y }, radius) {
  context.beginPath();
  context.arc(x, y, radius, 0, 2 * Math.PI);
}

const steps = [0.001, 0.002, 0.005, 0.01, 0.02, 0.05, 0.1, 0.2, 0.5, 1, 2, 5, 10, 30];

// drawLabels draws longitudes and latitudes with their values, and the names of countries and places: there are no streets to go by.
function drawLabels(map, context, { x: width, y: height }, colour) {
  const bounds = map.getBounds();
  const west = bounds.getWest();
  const wide = bounds.getEast() - west;
  const step = steps.find((s) => (s / wide) * width > 110) ?? 30;
  const digits = step < 1 ? String(step).length - 2 : 0;
  const degrees = (value, positive, negative) => `${Math.abs(value).toFixed(digits)}° ${value < 0 ? negative : positive}`;
  context.strokeStyle = colour("line");
  context.fillStyle = colour("muted");
  context.lineWidth = 1;
  context.font = "11px system-ui";
  context.beginPath();
  for (let lon = Math.ceil(west / step) * step; lon < bounds.getEast(); lon += step) {
    const { x } = map.latLngToContainerPoint([0, lon]);
    context.moveTo(x, 0);
    context.lineTo(x, height);
    context.fillText(degrees(L.Util.wrapNum(lon, [-180, 180], true), "E", "W"), x + 4, 13);
  }
  for (let lat = Math.ceil(Math.max(-85, bounds.getSouth()) / step) * step; lat < Math.min(85, bounds.getNorth()); lat += step) {
    const { y } = map.latLngToContainerPoint([lat, 0]);
    context.moveTo(0, y);
    context.lineTo(width, y);
    if (y > 24) context.fillText(degrees(lat, "N", "S"), 4, y - 4);
  }
  context.stroke();

  // The largest comes first, and a name that would touch another one is left out.
  const taken = [];
  const write = ({ name, at }) => {
    const { x, y } = map.latLngToContainerPoint(at);
    const half = context.measureText(name).width / 2 + 14;
    if (y < 24 || x - half < 50) return; // the degrees are written there
    if (taken.some((t) => Math.abs(t.x - x) < t.half + half && Math.abs(t.y - y) < 34)) return;
    taken.push({ x, y, half });
    context.strokeText(name, x, y);
    context.fillText(name, x, y);
  };
  context.textAlign = "center";
  context.strokeStyle = colour("land");
  context.lineWidth = 3;
  if (map.getZoom() < 6) {
    context.font = "600 11px system-ui";
    countries.filter((c) => (c.width / wide) * width > 60 && bounds.contains(c.at)).forEach(write);
  }
  context.font = "12px system-ui";
  if (map.getZoom() > 3)
    cities
      .filter((c) => bounds.contains(c.at))
      .slice(0, 300)
      .forEach(write);
  context.textAlign = "start";
}
