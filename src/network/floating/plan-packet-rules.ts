/**
 * The rules of nftables that keep clients from noticing a move of a floating address. Pure.
 *
 * A TCP connection cannot move with its address. So the node that leaves keeps the address until its connections have ended,
 * but hides it from ARP. Its successor sends it a copy of every packet that does not open a connection. Both nodes then see
 * all connections, each answers its own, and neither resets those of the other. This needs no table of connections, which a
 * flood could fill.
 *
 * Forwarding the packets instead of copying them would need `ip_forward` on the host.
 */
import { hash } from "node:crypto";

export interface AddressRules {
  readonly tcpPorts: readonly number[];
  /** The node is not healthy, so a successor may send its copies at any moment. */
  readonly expectsSuccessor: boolean;
  /** The host's own address on the LAN, while the floating address is hidden behind it. */
  readonly hiddenBehind: string | undefined;
  /** The address of a node that may still have connections. */
  readonly predecessor: string | undefined;
}

const FLAGS = "tcp flags & (syn | rst | ack)";

/** Replaces all earlier rules of the node in one transaction. They do no harm once the host has lost the address. */
export function planPacketRules(nodeId: string, addresses: ReadonlyMap<string, AddressRules>): string {
  // Several nodes can share a host.
  const name = `blixard-floating-${hash("sha256", nodeId).slice(0, 12)}`;
  const [arriving, leaving, arp]: [string[], string[], string[]] = [[], [], []];
  for (const [address, { tcpPorts, expectsSuccessor, hiddenBehind, predecessor }] of addresses) {
    if (hiddenBehind !== undefined)
      arp.push(
        ...["arp operation reply drop", `arp saddr ip set ${hiddenBehind}`].map(
          (rule) => `arp saddr ip ${address} ${rule}`,
        ),
      );
    if (tcpPorts.length === 0) continue;
    const ports = `{ ${tcpPorts.join(", ")} }`;
    const answers = `ip saddr ${address} tcp sport ${ports}`;
    // While no proxy listens, the kernel would refuse clients. If it is silent, they try again and reach the next node.
    leaving.push(`${answers} ${FLAGS} == rst | ack tcp sequence 0 drop`);
    // The kernel answers an unknown connection like this. A reset by the proxy also has ACK.
    if (expectsSuccessor || (hiddenBehind ?? predecessor) !== undefined)
      leaving.push(`${answers} ${FLAGS} == rst drop`);
    // Two nodes may take each other for their predecessor for a moment, and each copy lowers the TTL.
    if (predecessor !== undefined)
      arriving.push(
        `iif != lo ip daddr ${address} tcp dport ${ports} tcp flags & syn == 0 ip ttl > 1 dup to ${predecessor}`,
      );
  }
  const table = (family: string, chains: Readonly<Record<string, readonly string[]>>): readonly string[] => {
    const used = Object.entries(chains).filter(([, rules]) => rules.length > 0);
    // The copies are made before the host's firewall and its tracking of connections see the packet.
    const lines = used.flatMap(([hook, rules]) => [
      `chain ${hook} {`,
      `type filter hook ${hook} priority -300;`,
      ...rules,
      "}",
    ]);
    const title = `table ${family} ${name}`;
    return [`add ${title}`, `delete ${title}`, ...(lines.length === 0 ? [] : [`${title} {`, ...lines, "}"])];
  };
  return `${[...table("ip", { prerouting: arriving, output: leaving }), ...table("arp", { output: arp })].join("\n")}\n`;
}
