/** Waits for the shipped alerts in a real Prometheus, and finds the runbooks that they name. */
import assert from "node:assert/strict";
import { setTimeout as delay } from "node:timers/promises";
import { daemonFaultSignal } from "#test/support/daemon-watch.ts";
import type { PrometheusAlert, PrometheusApi } from "#test/support/prometheus-api.ts";
import { readRunbook, type Runbook } from "#test/support/runbooks.ts";
import { DEADLINE_MS } from "#test/support/wait-for.ts";

const POLL_MS = 2_000;

export type AlertLabels = Readonly<Record<string, string>>;

export class AlertWatch {
  readonly #prometheus: PrometheusApi;

  constructor(prometheus: PrometheusApi) {
    this.#prometheus = prometheus;
  }

  /** Waits for a condition. When it does not come true, the error shows the alerts. */
  async until(what: string, condition: () => Promise<boolean>): Promise<void> {
    const deadlineMs = performance.now() + DEADLINE_MS;
    while (!(await condition())) {
      daemonFaultSignal().throwIfAborted();
      if (performance.now() > deadlineMs) {
        assert.fail(`waited too long for ${what}; alerts: ${JSON.stringify(await this.#prometheus.alerts(), null, 1)}`);
      }
      await delay(POLL_MS);
    }
  }

  async find(name: string, labels: AlertLabels = {}): Promise<PrometheusAlert | undefined> {
    const wanted = Object.entries({ ...labels, alertname: name });
    const alerts = await this.#prometheus.alerts();
    return alerts.find((alert) => wanted.every(([label, value]) => alert.labels[label] === value));
  }

  /** Waits until it fires. */
  async firing(name: string, labels: AlertLabels = {}): Promise<PrometheusAlert> {
    let alert: PrometheusAlert | undefined;
    await this.until(`${name} to fire`, async () => {
      alert = await this.find(name, labels);
      return alert?.state === "firing";
    });
    assert.ok(alert !== undefined);
    return alert;
  }

  async gone(name: string): Promise<void> {
    await this.until(`${name} to be over`, async () => (await this.find(name)) === undefined);
  }
}

/** @throws if the alert names no runbook, or one that does not exist */
export function runbookOf({ annotations }: PrometheusAlert): Runbook {
  return readRunbook(annotations["runbook_url"]);
}
