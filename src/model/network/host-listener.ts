/** A port of a node at which its proxy or its relay accepts clients. */

export interface HostListener {
  /** Routes use "http" and "https", and published ports the others. */
  readonly protocol: "tcp" | "udp" | "http" | "https";
  readonly hostAddress: string;
  readonly hostPort: number;
}

export type ListenerState =
  | { readonly kind: "open" }
  /** The cause is a clause, such as "another program uses the port". */
  | { readonly kind: "closed"; readonly cause: string }
  /** The node has not heard of the port, or has not tried it yet. */
  | { readonly kind: "unknown" };

/** Says on the node itself why a port is closed. */
export interface ListenerFault {
  readonly cause: string;
  /** These sentences name the port, the cause and the fix. */
  readonly problem: string;
}
