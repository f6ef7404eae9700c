/** Metrics about the connections to other nodes. */
import { peerClockOffset, peerCount, peerLatency } from "#gen/telemetry/metrics.ts";
import { compareClocks, provenOffsetMs, WRONG_CLOCK_MS } from "#model/cluster/node-link.ts";
import type { MeshHealth } from "#peer/mesh-health.ts";
import type { Telemetry } from "#telemetry/port.ts";

const INTERVAL_MS = 5_000;

/** On a single node, the values are 0 instead of absent, so that alerts work before the first peer joins. */
export function observePeers(telemetry: Telemetry, nodeId: string, mesh: MeshHealth): Disposable {
  let isClockWrong = false;

  /** Logs only when the clock becomes wrong or right, not at each ping. */
  function reportClock(): void {
    const offsetMs = compareClocks(nodeId, mesh.links).get(nodeId) ?? 0;
    const wasWrong = isClockWrong;
    isClockWrong = Math.abs(offsetMs) >= WRONG_CLOCK_MS;
    if (isClockWrong === wasWrong) return;
    const seconds = (Math.abs(offsetMs) / 1000).toFixed(1);
    if (isClockWrong) {
      const direction = offsetMs > 0 ? "ahead of" : "behind";
      telemetry.logger.warn(
        `this node's clock is ${seconds} s ${direction} those of the other nodes: check its time synchronization`,
      );
    } else telemetry.logger.info("this node's clock agrees with the other nodes again");
  }

  return telemetry.metrics.observeGroup({
    name: "peers",
    metrics: [peerCount, peerLatency, peerClockOffset],
    intervalMs: INTERVAL_MS,
    timeoutMs: 2 * INTERVAL_MS,
    async collect(observer, signal) {
      const peers = await mesh.check(signal);
      reportClock();
      for (const state of peerCount.attributes["blixard.peer.state"].values) {
        const count = peers.filter((peer) => peer.state === state).length;
        observer.observe(peerCount, count, { "blixard.peer.state": state });
      }
      for (const { state, answer } of peers) {
        if (answer === undefined || state !== "connected") continue;
        const attributes = { "blixard.peer.node_id": answer.nodeId };
        observer.observe(peerLatency, answer.roundTripMs / 1000, attributes);
        observer.observe(peerClockOffset, provenOffsetMs(answer) / 1000, attributes);
      }
    },
  });
}
