// The link to the server. It has one request under way at a time, so answers and states keep their order.
// A change stays in `unsaved` until the server has saved or refused it. Sending one twice does no harm.

const POLL_MS = 1000;
const GIVE_UP_MS = 60_000;

export class Link {
  unsaved = [];
  failure = "";
  #wake = () => {};

  /** heard(state, change, refusal) follows each request. state is null if it failed. */
  async run(heard) {
    for (;;) {
      const change = this.unsaved[0];
      const { state = null, refusal = "", failure = "" } = await exchange(change);
      this.failure = failure;
      if (state && change) this.unsaved.shift();
      heard(state, change, refusal);
      if (failure || !(change || this.unsaved.length)) await this.#pause();
    }
  }

  send(route, body) {
    this.unsaved.push({ route, body, since: performance.now() });
    this.#wake();
  }

  #pause() {
    return new Promise((resolve) => {
      this.#wake = resolve;
      setTimeout(resolve, POLL_MS);
    });
  }
}

async function exchange(change) {
  const post = change && { method: "POST", headers: { "Content-Type": "application/json" }, body: JSON.stringify(change.body) };
  try {
    const response = await fetch(change?.route ?? "state", { ...post, signal: AbortSignal.timeout(GIVE_UP_MS) });
    const found = await response.json();
    return response.ok ? found : { failure: `The server says: ${found.error}.` };
  } catch {
    return { failure: "The server does not answer. If it has stopped, run the command again and open its new address." };
  }
}
