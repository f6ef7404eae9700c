/** Receives the telemetry of several nodes, checks it against the registry, and waits for signals. */
import assert from "node:assert/strict";
import type { Registry } from "../../../../scripts/generate/registry.ts";
import { checkLive, type LiveTelemetry, registeredNames, unregisteredOnPage } from "#test/support/live-check.ts";
import { type OtlpReceiver, startOtlpReceiver } from "#test/support/otlp-receiver.ts";
import { waitFor } from "#test/support/wait-for.ts";

/** Scope of what programs in guests send. Nodes only forward it, so the registry does not describe it. */
export const APPLICATION_SCOPE = "application";
/** The demo image's web page has the second. */
const GUEST_SCOPES = new Set([APPLICATION_SCOPE, "index.cgi"]);

/** Each export contains all metrics of a node. With a shorter interval, a busy machine does little but decode them. */
export const EXPORT_INTERVAL_MS = 5_000;

/** Signals have names such as `metric blixard.vm.load`, `span vm.copy` and `attribute host.type`. */
export class SignalWatch implements AsyncDisposable {
  readonly #registry: Registry;
  /** For each receiver, the number of its items that are checked. */
  readonly #checked = new Map<OtlpReceiver, Readonly<Record<keyof LiveTelemetry, number>>>();
  readonly #seen = new Set<string>();
  readonly #findings = new Set<string>();

  constructor(registry: Registry) {
    this.#registry = registry;
  }

  /** Each node needs its own receiver, which follows the totals of its counters. */
  async addReceiver(): Promise<OtlpReceiver> {
    const receiver = await startOtlpReceiver();
    this.#checked.set(receiver, { spans: 0, points: 0, logs: 0 });
    return receiver;
  }

  check(telemetry: LiveTelemetry): void {
    const { seen, findings } = checkLive(this.#registry, telemetry);
    for (const name of seen) this.#seen.add(name);
    for (const { id, subject, message } of findings) this.#findings.add(`${id}: ${subject}: ${message}`);
  }

  /** @param page in the OpenMetrics format */
  checkPage(page: string): void {
    assert.ok(page.split("# TYPE ").length > 100, `a metrics page has many metrics: ${page.slice(0, 200)}`);
    for (const name of unregisteredOnPage(this.#registry, page)) this.#findings.add(`on a metrics page: ${name}`);
  }

  /** Those of the signals that have not arrived. */
  missing(names: readonly string[]): string[] {
    this.#checkNews();
    return names.filter((name) => !this.#seen.has(name));
  }

  /** Invalid messages, and differences from the registry. */
  problems(): string[] {
    this.#checkNews();
    return [...this.#findings, ...this.#checked.keys().flatMap(({ problems }) => problems)];
  }

  hasIncreased(counter: string): boolean {
    return this.#checked.keys().some(({ points }) => points.some(({ name, value }) => name === counter && value > 0));
  }

  /**
   * Waits until all these signals have arrived.
   * @param provoke is repeated meanwhile. It is for a cause that does not give its signal each time.
   * @throws with the names of the missing signals, at the deadline or if `provoke` fails
   */
  async expect(names: readonly string[], provoke?: () => Promise<unknown>): Promise<void> {
    const unregistered = new Set(names).difference(new Set(registeredNames(this.#registry)));
    assert.deepEqual([...unregistered], [], "a step waits for signals that are not in the registry");
    try {
      await waitFor("the signals", async () => {
        if (this.missing(names).length === 0) return true;
        await provoke?.();
        return false;
      });
    } catch (error) {
      throw new Error(`these signals did not arrive: ${this.missing(names).join(", ")}`, { cause: error });
    }
  }

  #checkNews(): void {
    for (const [receiver, checked] of this.#checked) {
      const { spans, points, logs } = receiver;
      if (spans.length + points.length + logs.length === checked.spans + checked.points + checked.logs) continue;
      this.check({
        spans: spans.slice(checked.spans).filter(({ scopeName }) => !GUEST_SCOPES.has(scopeName)),
        points: points.slice(checked.points),
        logs: logs.slice(checked.logs),
      });
      this.#checked.set(receiver, { spans: spans.length, points: points.length, logs: logs.length });
    }
  }

  async [Symbol.asyncDispose](): Promise<void> {
    for (const receiver of this.#checked.keys()) await receiver[Symbol.asyncDispose]();
  }
}
