/**
 * Keeps the interfaces of guests that still run when their network is removed. That happens to an orphan: the cluster has
 * forgotten it, but may get it back with a network that has another ID. A guest cannot get a new interface while it runs.
 *
 * They wait in a namespace that leads nowhere, and exists only while it has one of them.
 */
import { join } from "node:path";
import { createQueue } from "#base/slots.ts";
import { TAP_PREFIX } from "../guest-interface.ts";
import { readLinks } from "./read-router.ts";
import { ensureNamespace, findNamespace, type KeptNamespace } from "../host/kept-namespace.ts";
import type { NetworkHost } from "../host/network-tools.ts";

/** Each method that returns a promise throws BlixardError TOOL_FAILED. */
export interface ParkedTaps {
  readonly names: ReadonlySet<string>;
  /** Takes over those of an earlier daemon. Call this first. */
  adopt(): Promise<void>;
  park(name: string, from: KeptNamespace): Promise<void>;
  /** Returns whether the interface was parked. It arrives down. @param to undefined: it is deleted */
  release(name: string, to: KeptNamespace | undefined): Promise<boolean>;
  letGo(): Promise<void>;
}

export function createParkedTaps(host: NetworkHost): ParkedTaps {
  const place = { ...host, recordPath: join(host.directory, "parked.namespace") };
  const names = new Set<string>();
  const inTurn = createQueue();
  let namespace: KeptNamespace | undefined;

  async function removeIfEmpty(): Promise<void> {
    if (names.size > 0) return;
    await namespace?.remove();
    namespace = undefined;
  }

  return {
    names,
    async adopt() {
      namespace = await findNamespace(place);
      const links = namespace === undefined ? [] : (await readLinks(namespace)).keys();
      for (const name of links) if (name.startsWith(TAP_PREFIX)) names.add(name);
      await removeIfEmpty();
    },
    park: (name, from) =>
      inTurn(async () => {
        namespace ??= await ensureNamespace(place);
        await from.ip([`link set dev ${name} netns ${namespace.path}`]);
        names.add(name);
      }),
    release: (name, to) =>
      inTurn(async () => {
        if (!names.delete(name)) return false;
        const command = to === undefined ? `link delete dev ${name}` : `link set dev ${name} netns ${to.path}`;
        try {
          await namespace?.ip([command]);
        } finally {
          await removeIfEmpty();
        }
        return true;
      }),
    letGo: () => inTurn(async () => namespace?.letGo()),
  };
}
