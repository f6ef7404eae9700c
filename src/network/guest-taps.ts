/** Shows where the packets of this node's guests pass, so that the reader of calls can copy them. */
import type { NetworkMember } from "#model/network/network.ts";
import { TAP_ADDRESS, tapNameOf } from "./guest-interface.ts";
import type { NetworkPlane } from "./network-plane.ts";
import type { NetworkView } from "./plan/network-state.ts";
import { USER_GATEWAY_MAC_ADDRESS } from "./plan/plan-user-network.ts";
import { readLinks } from "./router/read-router.ts";
import type { Router } from "./router/router.ts";

export interface PlaneWithTaps extends NetworkPlane {
  /** Absent: its guests are simulated, and send no packets. */
  readonly taps?: GuestTaps;
}

export interface GuestTaps {
  /** Returns all networks of this node that have a namespace. */
  list(): readonly TappedNetwork[];
  /** The listener is called when a network, a member or a tap may have changed. */
  onChange(listener: () => void): void;
}

export interface TappedNetwork {
  readonly view: NetworkView;
  /** Valid while the network is listed. */
  readonly namespacePath: string;
  /** A guest is connected, or about to be. */
  readonly hasTaps: boolean;
  /** Changes whenever the result of `readTaps` may have. */
  readonly version: string;
  /** Returns the guests by the kernel's index of their interface. @throws BlixardError TOOL_FAILED */
  readTaps(): Promise<ReadonlyMap<number, NetworkMember>>;
}

/** The host's end of every tap has one of these MAC addresses. */
export const TAP_ADDRESSES: readonly string[] = [TAP_ADDRESS, USER_GATEWAY_MAC_ADDRESS];

export function tapsOf(router: Router): TappedNetwork {
  const { namespace, taps, locals, tapChanges } = router;
  const members = [...locals.values()].filter(({ id }) => taps.has(tapNameOf(id)));
  return {
    view: router.view(),
    namespacePath: namespace.path,
    hasTaps: taps.size > 0,
    version: [namespace.id, tapChanges, ...members.map(({ address }) => address)].join(),
    async readTaps() {
      const links = await readLinks(namespace);
      return new Map(
        members.flatMap((member) => {
          const index = links.get(tapNameOf(member.id))?.index;
          return index === undefined ? [] : [[index, member] as const];
        }),
      );
    },
  };
}
