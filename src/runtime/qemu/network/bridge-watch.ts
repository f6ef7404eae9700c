/**
 * Reconnects running guests to their bridge. They lose the connection when the bridge is deleted, even if it is created
 * again. Many tools that configure networks do this when they restart.
 */
import { readlinkSync } from "node:fs";
import { basename } from "node:path";
import type { Clock } from "#base/clock.ts";
import { unlessThrown } from "#base/errors.ts";
import type { Repetition, Tasks } from "#base/tasks.ts";
import type { FindToolOptions } from "#process/find-tool.ts";
import type { Logger } from "#telemetry/port.ts";
import { attachToBridge } from "./vm-network.ts";

export interface BridgedGuest {
  readonly vmId: string;
  readonly tapName: string;
  readonly bridge: string;
}

export interface BridgeWatchOptions {
  readonly guests: () => Iterable<BridgedGuest>;
  readonly tools: FindToolOptions;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly tasks: Tasks;
}

const INTERVAL_MS = 5_000;

export function watchBridges({ guests, tools, clock, logger, tasks }: BridgeWatchOptions): Repetition {
  /** Tap interfaces whose loss was reported. */
  let detached = new Set<string>();

  async function pass(): Promise<number> {
    const stillDetached = new Set<string>();
    for (const { vmId, tapName, bridge } of guests()) {
      if (readBridge(tapName) === bridge) continue;
      const attributes = { "blixard.vm.id": vmId };
      if (await attachToBridge(tapName, bridge, tools)) {
        logger.info(`attached a guest to the bridge ${bridge} again`, attributes);
        continue;
      }
      stillDetached.add(tapName);
      if (!detached.has(tapName))
        logger.warn(`a guest has no network, because its bridge ${bridge} is gone`, attributes);
    }
    detached = stillDetached;
    return INTERVAL_MS;
  }

  return tasks.repeat({ name: "bridges", clock, backoff: INTERVAL_MS }, pass);
}

function readBridge(tapName: string): string | undefined {
  return unlessThrown(() => basename(readlinkSync(`/sys/class/net/${tapName}/master`)));
}
