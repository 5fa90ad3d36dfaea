// Requests to the console's server. An error has the server's text, and its hint if it sent one.

export class APIError extends Error {
  constructor(message, hint, status) {
    super(message);
    this.hint = hint;
    this.status = status;
  }
}

async function request(path, options) {
  let response;
  try {
    response = await fetch(path, options);
  } catch (cause) {
    if (cause.name === "AbortError") throw cause;
    throw new APIError("The console does not answer.", "Check that tidegate console is still running.");
  }
  const answer = await response.json().catch(() => null);
  if (!response.ok) {
    throw new APIError(answer?.error ?? `The console answered with status ${response.status}.`, answer?.hint, response.status);
  }
  return answer;
}

export function get(path, query = {}, signal) {
  const search = new URLSearchParams(query).toString();
  return request(search ? `${path}?${search}` : path, { signal });
}

export function post(path, body, signal) {
  return request(path, { method: "POST", headers: { "Content-Type": "application/json" }, body: JSON.stringify(body), signal });
}
