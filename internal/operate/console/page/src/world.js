// The outlines of land and countries, and the names of countries and places.
import L from "leaflet";
import places from "places";
import { feature, mesh } from "topojson-client";
import world from "world-atlas/countries-50m.json";

// unroll lets a line that crosses the antimeridian go on beyond 180 degrees. A ring around the South Pole is closed along the pole.
function unroll(line) {
  let turn = 0;
  const out = line.map(([lon, lat], i) => {
    if (i > 0) turn -= 360 * Math.round((lon - line[i - 1][0]) / 360);
    return [lon + turn, lat];
  });
  return turn ? [...out, [out.at(-1)[0], -90], [out[0][0], -90]] : out;
}

const shapes = feature(world, world.objects.land).features.flatMap(({ geometry: g }) =>
  g.type === "Polygon" ? [g.coordinates] : g.coordinates,
);
export const land = { type: "MultiPolygon", coordinates: shapes.map((rings) => rings.map(unroll)) };
export const borders = mesh(world, world.objects.countries, (a, b) => a !== b);
export const countries = feature(world, world.objects.countries).features.map(label);

export const cities = places.split("\n").map((line) => {
  const [name, lon, lat] = line.split(",");
  return { name, at: L.latLng(lat / 100, lon / 100) };
});

// label returns the name of a country, and the middle and the width in degrees of its largest part.
function label({ geometry, properties }) {
  let best = { width: 0 };
  for (const [ring] of geometry.type === "Polygon" ? [geometry.coordinates] : geometry.coordinates) {
    const box = L.latLngBounds(unroll(ring).map(([lon, lat]) => [lat, lon]));
    const width = box.getEast() - box.getWest();
    if (width > best.width) best = { width, at: box.getCenter() };
  }
  return { name: properties.name, ...best };
}
