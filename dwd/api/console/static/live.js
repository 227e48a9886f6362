// Keeps the stream of a page's live parts open, swaps them in, and says when the stream is lost.
"use strict";
{
  const SILENCE_MS = 12_000; // the node says something every five seconds
  const RETRY_MS = [1_000, 2_000, 4_000, 8_000];
  const WORDS = { connecting: "Connecting", live: "Live", paused: "Paused", lost: "Offline", ended: "Signed out" };

  // Wraps an EventSource. It notices silence, outlives errors, and rests while the tab is hidden:
  // a browser has only six connections to a node, and nobody looks at a hidden tab.
  class Stream {
    #url;
    #source = null;
    #timer = 0;
    #failures = 0;
    #heard = new Date();
    #over = false;

    constructor(url) {
      this.#url = url;
      document.addEventListener("visibilitychange", () => this.#open());
      addEventListener("pageshow", (event) => event.persisted && this.#open());
      addEventListener("pagehide", () => this.close());
      document.addEventListener("dwd:changed", () => setTimeout(() => this.#offerWaiting()));
      addEventListener("online", () => this.#open());
      addEventListener("offline", () => this.#lose());
      this.#open();
    }

    close() {
      clearTimeout(this.#timer);
      this.#source?.close();
    }

    #open() {
      this.close();
      if (this.#over) return;
      if (document.hidden) return show("paused");
      this.#source = new EventSource(this.#url);
      this.#source.onerror = () => this.#lose();
      this.#source.addEventListener("beat", () => this.#hear());
      this.#source.addEventListener("stale", () => location.reload());
      this.#source.addEventListener("ended", (event) => this.#end(event.data));
      for (const { id } of document.querySelectorAll(".part")) {
        this.#source.addEventListener(id, ({ data }) => this.#offer(id, data));
      }
      this.#watch();
    }

    #watch() {
      clearTimeout(this.#timer);
      this.#timer = setTimeout(() => this.#lose(), SILENCE_MS);
    }

    #hear() {
      this.#heard = new Date();
      this.#failures = 0;
      this.#watch();
      show("live");
      this.#offerWaiting();
    }

    #offerWaiting() {
      for (const [id, html] of waiting) this.#offer(id, html);
    }

    #offer(id, html) {
      const part = document.getElementById(id);
      if (!part) return; // the session has ended
      waiting.set(id, html);
      if (isInUse(part)) return;
      waiting.delete(id);
      keepingPlace(part, () => (part.innerHTML = html));
    }

    async #lose() {
      this.close();
      if (this.#over) return;
      const since = this.#heard.toISOString().slice(11, 19);
      show("lost", `No connection to this node. Showing data from ${since} UTC. Reconnecting…`);
      this.#timer = setTimeout(() => this.#open(), RETRY_MS[Math.min(this.#failures++, RETRY_MS.length - 1)]);
      // An EventSource does not tell why it failed. A node that was restarted has forgotten the session.
      const answer = await fetch(this.#url, { method: "HEAD", signal: AbortSignal.timeout(SILENCE_MS) }).catch(() => {});
      if (answer?.status === 401) this.#end();
    }

    #end(why) {
      this.#over = true;
      this.close();
      show("ended");
      dwd.endSession(why);
    }
  }

  const waiting = new Map(); // the newest HTML of parts that could not be swapped yet

  function show(state, explanation = "") {
    const link = document.getElementById("link");
    if (link.dataset.state === state) return;
    document.body.dataset.link = link.dataset.state = state;
    link.textContent = WORDS[state];
    document.getElementById("outage").textContent = explanation;
  }

  // A part is not swapped while somebody types in it, selects its text, or waits for one of its forms.
  function isInUse(part) {
    const selection = getSelection();
    if (!selection.isCollapsed && part.contains(selection.anchorNode)) return true;
    if (part.querySelector(":is(input:not([type=checkbox]), select, textarea):focus, [aria-busy], [data-edited]")) return true;
    return part.matches(":active, [data-edited]");
  }

  // Carries the focus, open details and the scrolling of tables over a swap.
  function keepingPlace(part, swap) {
    const all = (selector) => [...part.querySelectorAll(selector)];
    const nameOf = (one) => `${one.getAttribute("href")} ${one.textContent} ${one.value} ${one.form?.innerHTML}`;
    const stops = "a, button, input, summary, [tabindex]";
    const focused = part.contains(document.activeElement) ? document.activeElement : null;
    const scrolled = all(".scroll").map((one) => [one.scrollLeft, one === focused]);
    const opened = all("details").map((one, at) => [one.id || at, one.open]);
    swap();
    const wasOpen = new Map(opened);
    all("details").forEach((one, at) => (one.open = wasOpen.get(one.id || at) ?? one.open));
    all(".scroll").forEach((one, at) => {
      one.scrollLeft = scrolled[at]?.[0] ?? 0;
      if (scrolled[at]?.[1]) one.focus({ preventScroll: true });
    });
    if (focused) all(stops).find((one) => nameOf(one) === nameOf(focused))?.focus({ preventScroll: true });
    part.dispatchEvent(new Event("dwd:swapped", { bubbles: true }));
  }

  if (document.body.dataset.live) new Stream(document.body.dataset.live);
}
