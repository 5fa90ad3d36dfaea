// The events on the map as a list, because a keyboard or a screen reader cannot reach the points on a canvas.
import { useState } from "preact/hooks";
import { count } from "./format.js";
import { keyOf } from "./lists.js";
import { Time } from "./parts.jsx";
import { setParams } from "./route.js";

interface Placed {
  stream: string;
  seq: number;
  stored_at: string;
  type: string;
  aggregate_type: string;
  aggregate_id: string;
}

const mostRows = 50;

// Places lists the events that were in view when it was opened, so the list holds still. current is the key of the open event.
export function Places({ inView, current }: { inView: () => Placed[]; current?: string }) {
  const [events, setEvents] = useState<Placed[]>();
  return (
    <details class="places" onToggle={(e) => setEvents(e.currentTarget.open ? inView() : undefined)}>
      <summary>List the events in view</summary>
      <ul>
        {events?.slice(0, mostRows).map((e) => (
          <li key={keyOf(e)}>
            <button type="button" class="rowlink" aria-current={keyOf(e) === current} onClick={() => setParams({ e: keyOf(e) })}>
              <Time at={e.stored_at} both={false} /> {e.type} {e.aggregate_type}/{e.aggregate_id}
            </button>
          </li>
        ))}
      </ul>
      {events?.length === 0 && <p class="muted">None is in view.</p>}
      {events && events.length > mostRows && (
        <p class="muted">
          These are the newest {mostRows} of {count(events.length)}. For others, zoom in and open this list again.
        </p>
      )}
    </details>
  );
}
