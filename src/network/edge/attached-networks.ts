/** The networks whose programs this daemon looks after. Each is opened only when its earlier programs are closed. */
import { existsSync, readdirSync } from "node:fs";
import { join } from "node:path";
import type { Logger } from "#telemetry/port.ts";
import type { GatewayRouter } from "./gateways.ts";
import type { NetworkEdge } from "./network-edge.ts";
import { shortDigest, removeNetworkPrograms } from "./network-programs.ts";

export interface EdgeNamespace extends GatewayRouter {
  readonly networkId: string;
  /** The address of this node in the namespace. It is outside the network's range, and other nodes route it back. */
  readonly nodeAddress: string;
}

interface AttachedNetworksOptions {
  readonly edgeDir: string;
  readonly logger: Logger;
  readonly open: (namespace: EdgeNamespace, dir: string) => NetworkEdge;
  readonly onOpened: (networkId: string) => void;
}

export type AttachedNetworks = ReturnType<typeof createAttachedNetworks>;

export function createAttachedNetworks({ edgeDir, logger, open, onOpened }: AttachedNetworksOptions) {
  const dirOf = (networkId: string): string => join(edgeDir, shortDigest(networkId));
  const attached = new Map<string, { readonly namespace: EdgeNamespace; readonly edge: NetworkEdge }>();
  // The keys of these two are directories.
  const closing = new Map<string, Promise<unknown>>();
  const waiting = new Map<string, EdgeNamespace>();

  function attach(namespace: EdgeNamespace): void {
    const { networkId, namespacePath, nodeAddress } = namespace;
    const dir = dirOf(networkId);
    const old = attached.get(networkId);
    if (old?.namespace.namespacePath === namespacePath && old.namespace.nodeAddress === nodeAddress) return;
    if (old !== undefined) close(networkId, async () => {}).catch(logFailure);
    if (closing.has(dir)) return void waiting.set(dir, namespace);
    attached.set(networkId, { namespace, edge: open(namespace, dir) });
    onOpened(networkId);
  }

  function close(networkId: string, then: () => Promise<void>): Promise<void> {
    const edge = attached.get(networkId)?.edge;
    attached.delete(networkId);
    return whileClosing(dirOf(networkId), async () => {
      await edge?.release();
      await then();
    });
  }

  async function whileClosing(dir: string, work: () => Promise<void>): Promise<void> {
    waiting.delete(dir);
    const done = Promise.allSettled([closing.get(dir)]).then(work);
    closing.set(dir, done);
    try {
      await done;
    } finally {
      const next = waiting.get(dir);
      if (closing.get(dir) === done && closing.delete(dir) && next !== undefined) attach(next);
    }
  }

  function logFailure(error: unknown): void {
    logger.error("cannot end the programs of a network", {}, error);
  }

  return {
    get: (networkId: string) => attached.get(networkId)?.edge,
    list: () => attached.values().map(({ edge }) => edge),
    attach,
    detach: (networkId: string) => close(networkId, () => removeNetworkPrograms(dirOf(networkId))),
    /** Ends the programs of networks that were deleted while no daemon ran. */
    removeUnknown(networkIds: Iterable<string>): void {
      const known = new Set([...networkIds, ...attached.keys()].map(dirOf));
      const dirs = existsSync(edgeDir) ? readdirSync(edgeDir).map((name) => join(edgeDir, name)) : [];
      for (const dir of dirs)
        if (!known.has(dir)) whileClosing(dir, () => removeNetworkPrograms(dir)).catch(logFailure);
    },
    async releaseAll(): Promise<void> {
      waiting.clear();
      await Promise.allSettled([...[...attached.keys()].map((id) => close(id, async () => {})), ...closing.values()]);
    },
  };
}
