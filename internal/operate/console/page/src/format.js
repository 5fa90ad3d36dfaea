// Numbers, sizes and times as text. A value that is null or undefined is unknown, and becomes a dash.

export const unknown = "–";

const grouped = new Intl.NumberFormat("en", { maximumFractionDigits: 0 });
const short = new Intl.NumberFormat("en", { maximumFractionDigits: 1 });
const fine = new Intl.NumberFormat("en", { maximumFractionDigits: 2 });

export function count(n) {
  return n == null ? unknown : grouped.format(n);
}

export function rate(n) {
  if (n == null) return unknown;
  return (n >= 100 ? grouped : n >= 1 ? short : fine).format(n);
}

export function bytes(n) {
  if (n == null) return unknown;
  const units = ["B", "KiB", "MiB", "GiB", "TiB", "PiB"];
  let i = 0;
  for (; Math.abs(n) >= 1024 && i < units.length - 1; i++) n /= 1024;
  return `${i === 0 || n >= 100 ? grouped.format(n) : short.format(n)} ${units[i]}`;
}

export function millis(n) {
  if (n == null) return unknown;
  if (n < 1000) return `${n < 10 ? short.format(n) : grouped.format(n)} ms`;
  return duration(n / 1000);
}

// briefMillis is millis with one unit, for a narrow box: "2.5 min" instead of "2 min 31 s".
export function briefMillis(n) {
  const larger = [[86400e3, "d"], [3600e3, "h"], [60e3, "min"]].find(([size]) => n >= size);
  return larger ? `${short.format(n / larger[0])} ${larger[1]}` : millis(n);
}

// duration returns seconds in their largest unit, and below ten of them with the next one.
export function duration(seconds) {
  if (seconds == null) return unknown;
  if (seconds < 10) return `${short.format(Math.max(0, seconds))} s`;
  const s = Math.round(seconds);
  if (s < 60) return `${s} s`;
  const units = [
    ["d", 86400],
    ["h", 3600],
    ["min", 60],
    ["s", 1],
  ];
  const i = units.findIndex(([, size]) => s >= size);
  const [name, size] = units[i];
  const [next, nextSize] = units[i + 1];
  const rest = Math.floor((s % size) / nextSize);
  return `${Math.floor(s / size)} ${name}` + (rest && s / size < 10 ? ` ${rest} ${next}` : "");
}

const clock = new Intl.DateTimeFormat("en-GB", { hour: "2-digit", minute: "2-digit", second: "2-digit" });
const minutes = new Intl.DateTimeFormat("en-GB", { hour: "2-digit", minute: "2-digit" });
const day = new Intl.DateTimeFormat("en-GB", { day: "numeric", month: "short" });

export const isToday = (value) => new Date(value).toDateString() === new Date().toDateString();

// time returns the time of day in the reader's zone, with the day if it is not today.
export function time(value, { seconds = true } = {}) {
  if (!value) return unknown;
  const at = new Date(value);
  if (isNaN(at)) return String(value);
  const text = (seconds ? clock : minutes).format(at);
  return isToday(at) ? text : `${day.format(at)}, ${text}`;
}

export function utc(value) {
  const at = new Date(value);
  return !value || isNaN(at) ? "" : at.toISOString().replace("T", " ").replace("Z", " UTC");
}

export function plural(n, one, many = one + "s") {
  return `${count(n)} ${n === 1 ? one : many}`;
}
