// Chart draws time series with uPlot, in the colours of the style sheet.
import { useEffect, useRef } from "preact/hooks";
import uPlot from "uplot";
import { bytes, count, rate, time, unknown } from "./format.js";

const shortest = 20; // seconds on the time axis, at least
const binary = Array.from({ length: 60 }, (_, i) => 2 ** i);
const decimal = Array.from({ length: 15 }, (_, i) => [1, 2, 5].map((n) => (n * 10 ** i) / 100)).flat();

// steps holds the distances that the labels of an axis may have. The unit's format would round finer ones, and so repeat labels.
const steps = {
  bytes: binary,
  count: decimal.filter((step) => step >= 1),
  rate: decimal,
  seconds: [1, 5, 10, 15, 30, 60, 300, 600, 900, 1800, 3600, 2 * 3600, 3 * 3600, 6 * 3600, 12 * 3600, 24 * 3600],
};
const formats = { bytes, count, rate };

// timeRange reads the times itself, because uPlot widens the range of a single sample to years.
const timeRange = (times) => [Math.min(times[0], times.at(-1) - shortest), times.at(-1)];

// series: [{label, colour: name of a CSS variable, dash, fill}]; data: [times in seconds, values…]; unit: bytes, count or rate.
// max is the end of the value axis; without it the largest value decides.
export function Chart(props) {
  return props.data[1].some((value) => value != null) ? <Plot {...props} /> : <p class="empty">No value yet.</p>;
}

function Plot({ label, series, data, unit, max }) {
  const format = formats[unit];
  const box = useRef();
  const plot = useRef();
  const latest = useRef();
  latest.current = { data, max };

  useEffect(() => {
    const element = box.current;
    const size = () => ({ width: element.clientWidth, height: element.clientHeight });
    const draw = () => {
      plot.current?.destroy();
      const style = getComputedStyle(element);
      const colour = (name) => style.getPropertyValue(`--${name}`).trim();
      const axis = { stroke: colour("muted"), font: "11px system-ui", grid: { stroke: colour("line"), width: 1 }, ticks: { show: false } };
      const clock = (_, ticks) =>
        ticks.map((t) =>
          time(t * 1000, { seconds: ticks[1] - ticks[0] < 60 })
            .split(", ")
            .pop(),
        );
      plot.current = new uPlot(
        {
          ...size(),
          padding: [8, 26, 0, 0],
          cursor: { y: false, drag: { x: false }, points: { size: 6 } },
          scales: {
            x: { range: (u) => timeRange(u.data[0]) },
            y: { range: (_, low, high) => [0, latest.current.max ?? (high > 0 ? Math.max(high * 1.15, steps[unit][0]) : 10)] },
          },
          axes: [
            { ...axis, size: 24, space: 90, values: clock, incrs: steps.seconds },
            { ...axis, size: 62, space: 32, values: (_, ticks) => ticks.map(format), incrs: steps[unit] },
          ],
          series: [
            { value: (_, t) => (t == null ? "" : time(t * 1000)) },
            ...series.map((s) => ({
              label: s.label,
              stroke: colour(s.colour),
              width: s.width ?? 1.5,
              dash: s.dash,
              fill: s.fill && colour(s.fill),
              points: { show: false },
              value: (_, v) => (v == null ? unknown : format(v)),
            })),
          ],
        },
        latest.current.data,
        element,
      );
    };
    draw();
    const resized = new ResizeObserver(() => plot.current.setSize(size()));
    resized.observe(element);
    addEventListener("theme", draw);
    return () => {
      resized.disconnect();
      removeEventListener("theme", draw);
      plot.current.destroy();
    };
  }, []);

  useEffect(() => plot.current.setData(data), [data]);
  return <div class="chart" ref={box} role="img" aria-label={label} />; // pointing at it shows the legend with values
}
