/**
 * A run creates some 15,000 abort signals. Those of Node.js can be sent to other threads and hold each other weakly, which
 * is slow. These have only what the daemon uses, and call listeners in the same order.
 *
 * Loading this file replaces the signals of the whole thread. Load it before the product's code.
 */
type Listener = () => void;

const ABORTED = new DOMException("This operation was aborted", "AbortError");

class LightSignal {
  aborted = false;
  reason: unknown;
  /** A set would take longer to add and remove the one or two listeners of most signals. */
  #listeners: Listener[] | undefined;
  #followers: Set<LightSignal> | undefined;
  #sources: readonly LightSignal[] | undefined;

  static abort(reason?: unknown): LightSignal {
    const signal = new LightSignal();
    signal.abort(reason);
    return signal;
  }

  static any(signals: readonly LightSignal[]): LightSignal {
    const ended = signals.find(({ aborted }) => aborted);
    if (ended !== undefined) return LightSignal.abort(ended.reason);
    const signal = new LightSignal();
    signal.#sources = signals.flatMap((each) => each.#sources ?? each);
    for (const source of signal.#sources) (source.#followers ??= new Set()).add(signal);
    return signal;
  }

  /** Real time must have no effect on a run, so it never ends. */
  static timeout(): LightSignal {
    return new LightSignal();
  }

  addEventListener(_type: "abort", listener: Listener, options?: { readonly signal?: LightSignal }): void {
    const signal = options?.signal;
    if (this.aborted || signal?.aborted === true) return;
    if (this.#listeners === undefined) this.#listeners = [listener];
    else if (!this.#listeners.includes(listener)) this.#listeners.push(listener);
    signal?.addEventListener("abort", () => this.removeEventListener("abort", listener));
  }

  removeEventListener(_type: "abort", listener: Listener): void {
    const listeners = this.#listeners;
    const index = listeners?.indexOf(listener) ?? -1;
    if (listeners === undefined || index === -1) return;
    if (listeners.length === 1) this.#listeners = undefined;
    else listeners.splice(index, 1);
  }

  /** `setMaxListeners` of `node:events` calls this. */
  setMaxListeners(): void {}

  throwIfAborted(): void {
    if (this.aborted) throw this.reason;
  }

  abort(reason: unknown = ABORTED): void {
    if (this.aborted) return;
    this.#markAborted(reason);
    if (this.#followers === undefined) return this.#callListeners();
    const followers = [...this.#followers];
    for (const follower of followers) follower.#markAborted(reason);
    for (const signal of [this, ...followers]) signal.#callListeners();
  }

  #markAborted(reason: unknown): void {
    this.aborted = true;
    this.reason = reason;
    if (this.#sources !== undefined) for (const source of this.#sources) source.#followers?.delete(this);
  }

  /** A listener may remove a later one. */
  #callListeners(): void {
    for (let listener = this.#listeners?.shift(); listener !== undefined; listener = this.#listeners?.shift())
      listener();
  }
}

class LightController {
  readonly signal = new LightSignal();

  abort(reason?: unknown): void {
    this.signal.abort(reason);
  }
}

Object.assign(globalThis, { AbortController: LightController, AbortSignal: LightSignal });
