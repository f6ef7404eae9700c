/**
 * Lets the successor of a dead node reset the connections that clients had at a floating address. A client that waits for
 * an answer sends nothing, so it would never find out.
 *
 *   holder's kernel ── a copy of a few packets of each connection ──► kernels of the next nodes in line: a list of clients
 *   successor ── SYN ──► client ── ACK ──► successor ── RST ──► client      (see plan/plan-resets.ts)
 *
 * A copy is addressed to the loopback range, so a node without these rules neither answers it nor passes it on.
 */
import { hash } from "node:crypto";
import { connect } from "node:net";
import { createQueue } from "#base/slots.ts";
import { succeeds } from "#base/waiting.ts";
import { runCommandOrThrow } from "#process/tool-failure.ts";
import { knock } from "../host/knock.ts";
import type { HolderSettings, WantedAddress } from "./holder-protocol.ts";
import { commandOf } from "./lan.ts";
import { lineFor } from "./plan-floating-address.ts";

/** An address works without the list, so both methods only resolve with whether they have succeeded. */
export interface ClientList {
  follow(settings: HolderSettings): Promise<boolean>;
  /** The clients must know that this node has the address. Its own connections are not affected. */
  resetClients(wanted: WantedAddress): Promise<boolean>;
}

/** So many other nodes get the copies. Those later in the line ask seldom who has the address. */
const MAXIMUM_SUCCESSORS = 8;
/** The proxy makes each client send a packet at least every 30 s. */
const CLIENTS =
  "type ipv4_addr . inet_service . ipv4_addr . inet_service; flags dynamic, timeout; timeout 2m; size 65535";
const REFRESH_RATE = "limit rate 3/minute burst 1 packets";
const CLIENT = "ip saddr . tcp sport . ip daddr . tcp dport";
const IS_LAST = "tcp flags & (fin | rst) != 0";
/** A client that is still connecting will try again by itself. A knock would make it fail, so it stays off the list. */
const IS_CONNECTED = "tcp flags & (syn | ack) == ack";
/** The proxy has the real ports, so each gets a stand-in above those that Linux chooses. */
const FIRST_KNOCK_PORT = 61_300;

const disguiseOf = (address: string): string => address.replace(/^\d+/, "127");
/** Several nodes can share a host. */
const tableOf = (nodeId: string): string => `ip blixard-floating-clients-${hash("sha256", nodeId).slice(0, 12)}`;

export function createClientList({ nodeId, tools }: HolderSettings): ClientList {
  const inOrder = createQueue();
  const nft = (input: string) => runCommandOrThrow({ ...commandOf(["nft", "-n", "-f", "-"], tools), input });
  let applied: string | undefined;

  async function apply(input: string): Promise<void> {
    if (input !== applied) await nft(input);
    applied = input;
  }

  async function reset({ address, tcpPorts }: WantedAddress): Promise<void> {
    const text = await nft(`list set ${tableOf(nodeId)} inherited\n`);
    const knocks = [...text.matchAll(/([\d.]+) \. (\d+) \. ([\d.]+) \. (\d+)/g)].flatMap(
      ([, host = "", port, called, calledPort]) => {
        const index = called === disguiseOf(address) ? tcpPorts.indexOf(Number(calledPort)) : -1;
        return index < 0
          ? []
          : { localAddress: address, localPort: FIRST_KNOCK_PORT + index, host, port: Number(port) };
      },
    );
    await knock(connect, knocks);
  }

  return {
    follow: (settings) => succeeds(inOrder(() => apply(planTable(settings)))),
    resetClients: (wanted) => succeeds(reset(wanted)),
  };
}

/** It keeps the lists, because the loss of the holder changes the rules. */
function planTable({ nodeId, addresses, peers }: HolderSettings): string {
  const table = tableOf(nodeId);
  const ownAddress = peers.find(({ id }) => id === nodeId)?.address;
  const others = peers.filter(({ address }) => address !== ownAddress);
  const used = others.length === 0 ? [] : addresses.filter(({ tcpPorts }) => tcpPorts.length > 0);
  if (used.length === 0) return `add table ${table}\ndelete table ${table}\n`;
  const arriving = used.flatMap(({ address, tcpPorts }) => {
    const successors = lineFor(address, others).slice(0, MAXIMUM_SUCCESSORS);
    const isOwn = `iif != lo ip daddr ${address} tcp dport { ${tcpPorts.join(", ")} }`;
    const isCopy = `iif != lo ip daddr ${disguiseOf(address)}`;
    const copy = [
      `ip daddr set ${disguiseOf(address)}`,
      ...successors.map((peer) => `dup to ${peer.address}`),
      `ip daddr set ${address}`,
    ].join(" ");
    return [
      `${isCopy} ${IS_LAST} delete @inherited { ${CLIENT} } drop`,
      `${isCopy} update @inherited { ${CLIENT} } drop`,
      `${isOwn} ${IS_LAST} ${CLIENT} @own ${copy} accept`,
      `${isOwn} ${IS_CONNECTED} update @own { ${CLIENT} ${REFRESH_RATE} } ${copy}`,
    ];
  });
  const leaving = used.flatMap(({ address, tcpPorts }) =>
    tcpPorts.map(
      (port, index) =>
        `ip saddr ${address} tcp sport ${FIRST_KNOCK_PORT + index} tcp flags == syn tcp sport set ${port}`,
    ),
  );
  return [
    `add table ${table}`,
    `flush table ${table}`,
    `table ${table} {`,
    ...["own", "inherited"].map((name) => `set ${name} { ${CLIENTS}; }`),
    // This is before the host's firewall, and its tracking of connections.
    ...Object.entries({ prerouting: arriving, output: leaving }).flatMap(([hook, rules]) => [
      `chain ${hook} {`,
      `type filter hook ${hook} priority -310;`,
      ...rules,
      "}",
    ]),
    "}\n",
  ].join("\n");
}
