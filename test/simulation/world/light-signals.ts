/**
 * A run creates some 15,000 abort signals. Those of Node.js can be sent to other threads and hold each other weakly, which
 * is slow. These have only what the daemon uses, and call listeners in the same order.
 */
type Listener = () => void;

const ABORTED = new DOMException("This operation was aborted", "AbortError");

class LightSignal {
  aborted = false;
  reason: unknown;
  #listeners: Set<Listener> | undefined;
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

  addEventListener(_type: "abort", listener: Listener, { signal }: { readonly signal?: LightSignal } = {}): void {
    if (this.aborted || signal?.aborted === true) return;
    (this.#listeners ??= new Set()).add(listener);
    signal?.addEventListener("abort", () => this.removeEventListener("abort", listener));
  }

  removeEventListener(_type: "abort", listener: Listener): void {
    this.#listeners?.delete(listener);
  }

  /** `setMaxListeners` of `node:events` calls this. */
  setMaxListeners(): void {}

  throwIfAborted(): void {
    if (this.aborted) throw this.reason;
  }

  abort(reason: unknown = ABORTED): void {
    if (this.aborted) return;
    const signals = [this, ...(this.#followers ?? [])];
    for (const signal of signals) {
      signal.aborted = true;
      signal.reason = reason;
      for (const source of signal.#sources ?? []) source.#followers?.delete(signal);
    }
    for (const signal of signals) {
      for (const listener of signal.#listeners ?? []) listener();
      signal.#listeners = undefined;
    }
  }
}

class LightController {
  readonly signal = new LightSignal();

  abort(reason?: unknown): void {
    this.signal.abort(reason);
  }
}

/** It changes this whole thread. Call it before the product's code is loaded. */
export function useLightSignals(): void {
  Object.assign(globalThis, { AbortController: LightController, AbortSignal: LightSignal });
}
