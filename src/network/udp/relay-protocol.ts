/** What the daemon and the relay of UDP tell each other. */
import * as z from "zod/mini";
import type { UdpPort } from "./plan-udp-ports.ts";

export interface RelayedPort extends UdpPort {
  /** The address in the edge namespace from which datagrams reach the network. */
  readonly source: string;
}

/** A relay that starts gets the key of each port with its socket, and then this message. */
export const NO_MORE_PORTS = "end";

export const udpResults = ["connected", "no_member", "unreachable", "limited"] as const;
export type UdpResult = (typeof udpResults)[number];

/** The keys are those of the ports. */
export const relayStatusSchema = z.record(
  z.string(),
  z.object({ serviceId: z.string(), startTimeMs: z.number(), counts: z.record(z.string(), z.number()) }),
);
export type RelayStatus = z.output<typeof relayStatusSchema>;
