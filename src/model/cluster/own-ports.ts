/** The ports that nodes need themselves, now or in another role. No guest gets them. Pure. */
import { BlixardError } from "#base/errors.ts";

export interface HostPort {
  readonly protocol: "tcp" | "udp";
  readonly hostPort: number;
}

/** They count at every address of the machine, because the node's addresses can change. */
export interface OwnPorts {
  readonly protocol: HostPort["protocol"];
  readonly first: number;
  readonly last: number;
  /** Messages name the ports' user like this: "the API". */
  readonly purpose: string;
}

/** Returns why a guest cannot have the port, or undefined if it can. */
export function whyReserved(own: readonly OwnPorts[], { protocol, hostPort }: HostPort): string | undefined {
  const found = own.find((each) => each.protocol === protocol && hostPort >= each.first && hostPort <= each.last);
  if (found === undefined) return undefined;
  const { first, last, purpose } = found;
  return `port ${hostPort}/${protocol} is reserved for ${purpose}${first === last ? "" : ` (${first} to ${last})`}`;
}

/** The node checks this too, because it may have joined after the port was accepted. @throws BlixardError PORT_TAKEN */
export function requireNotReserved(own: readonly OwnPorts[], ports: readonly HostPort[]): void {
  for (const port of ports) {
    const reason = whyReserved(own, port);
    if (reason !== undefined)
      throw new BlixardError("PORT_TAKEN", `${reason} on this node`, { hint: "Use another port." });
  }
}
