/** What the daemon and the holder of floating addresses tell each other. */
import * as z from "zod/mini";
import type { NetworkPeer } from "#model/network/network.ts";
import type { FindToolOptions } from "#process/find-tool.ts";

/** Holders tell each other at this UDP port that an address is free. Only root can send from it. */
export const NOTICE_PORT = 1021;

export type Carrier = "proxy" | "relay";
export type FloatingPeer = Pick<NetworkPeer, "id" | "address" | "isHealthy" | "isLost">;

export interface WantedAddress {
  readonly address: string;
  /** The programs that listen at it. It has none if this node can open none of its ports. */
  readonly carriers: readonly Carrier[];
  /** The ports at which the proxy listens. */
  readonly tcpPorts: readonly number[];
  /** The node gives way if these services have members, and its proxy reaches none of them. */
  readonly serviceIds: readonly string[];
}

export interface HolderSettings {
  readonly nodeId: string;
  readonly addresses: readonly WantedAddress[];
  readonly peers: readonly FloatingPeer[];
  readonly proxyStatusDir: string;
  readonly relayDir: string;
  readonly tools: FindToolOptions;
}

/** The keys are the addresses. */
export const holderStatusSchema = z.record(
  z.string(),
  z.object({
    isHeld: z.boolean(),
    /** Another node has it, and this one still serves its own connections. */
    isFinishing: z.optional(z.boolean()),
    /** It is set once the successor has announced the address. */
    connectionsLeft: z.optional(z.int()),
    problem: z.optional(z.string().check(z.maxLength(10_000))),
  }),
);
export type HolderStatus = z.output<typeof holderStatusSchema>;
