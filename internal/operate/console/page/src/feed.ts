// The stream of messages from the server. A browser opens only six connections to a server, so all its tabs share one stream:
// the tab whose stream began last leads, and passes the messages on. The others close theirs.

export type Loss = "lost" | "refused"; // refused: the cookie is missing or of another run

type Relayed = { name: string; data: string; since: number } | "leaving";

const names = ["hello", "history", "status", "events"];
const silenceMillis = 15_000; // the server sends a status every 2 s, or up to 8 s apart while PostgreSQL or NATS do not answer

// openFeed calls receive for each message, beginning with hello, and lose whenever none can arrive. Messages may come again.
export function openFeed(receive: (name: string, data: unknown) => void, lose: (why: Loss) => void) {
  const tabs = new BroadcastChannel(`tidegate ${location.pathname}`); // a host may serve several consoles
  let source: EventSource | undefined;
  let leadsSince = 0; // 0 unless this tab leads
  let greeted = false;
  let heard = 0;
  let loss: Loss = "lost";

  function hear(name: string, data: string) {
    greeted ||= name === "hello";
    if (!greeted) return;
    heard = Date.now();
    loss = "lost";
    receive(name, JSON.parse(data));
  }

  function resign() {
    if (leadsSince) tabs.postMessage("leaving");
    leadsSince = 0;
  }

  function connect() {
    source?.close();
    leadsSince = 0;
    heard = Date.now();
    const own = new EventSource("api/live");
    source = own;
    for (const name of names) {
      own.addEventListener(name, ({ data }) => {
        if (name === "hello") leadsSince = Date.now() + Math.random(); // no two are equal
        tabs.postMessage({ name, data, since: leadsSince });
        hear(name, data);
      });
    }
    own.onerror = async () => {
      resign();
      lose(loss);
      if (own.readyState !== EventSource.CLOSED) return; // the browser connects again
      const answer = await fetch("./", { method: "HEAD" }).catch(() => null);
      if (answer?.status !== 403) return;
      loss = "refused";
      lose(loss);
    };
  }

  tabs.onmessage = ({ data: message }: MessageEvent<Relayed>) => {
    if (message === "leaving") {
      if (!leadsSince) connect();
      return;
    }
    if (message.since < leadsSince) return;
    if (leadsSince) source?.close();
    leadsSince = 0;
    hear(message.name, message.data);
  };
  addEventListener("pagehide", resign);
  // A browser may freeze a hidden tab, so the one that is looked at takes the lead.
  document.addEventListener("visibilitychange", () => document.hidden || leadsSince || connect());
  setInterval(() => {
    if (Date.now() - heard < silenceMillis) return;
    lose(loss);
    connect();
  }, 2000);
  connect();
}
