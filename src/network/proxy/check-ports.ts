/**
 * Finds the ports that the proxy cannot have. One of them would keep a new process from starting. HAProxy would also share
 * a port silently with another HAProxy on the machine.
 */
import { once } from "node:events";
import { createServer } from "node:net";
import { systemCodeOf } from "#base/system-error.ts";
import { type OwnPorts, whyReserved } from "#model/cluster/own-ports.ts";
import { ANY_ADDRESS } from "#model/vm/vm-network.ts";
import type { ListenerFault } from "#model/network/host-listener.ts";
import type { Frontend } from "./plan-proxy.ts";
import { formatListener, type Listener, parseFrontendName } from "./proxy-names.ts";

export interface PortHolders {
  /** The names of the frontends that accept clients. */
  readonly open: readonly string[];
  /** The names of all frontends whose sockets a process of the proxy still has. */
  readonly bound: readonly string[];
  readonly ownPorts: readonly OwnPorts[];
}

/** Only a program that listens at all addresses has a port at this one. */
const UNUSED_ADDRESS = "127.255.255.254";

const covers = (one: Listener, other: Listener): boolean =>
  one.hostPort === other.hostPort && (one.hostAddress === ANY_ADDRESS || one.hostAddress === other.hostAddress);
const overlaps = (one: Listener, other: Listener): boolean => covers(one, other) || covers(other, one);

/** Returns the problem of each frontend that must be left out. Of two that want one port, the one that has it keeps it. */
export async function checkPorts(
  frontends: readonly Frontend[],
  holders: PortHolders,
): Promise<Map<Frontend, ListenerFault>> {
  const listenersOf = (names: readonly string[]) =>
    Map.groupBy(
      names.flatMap((name) => parseFrontendName(name) ?? []),
      ({ hostPort }) => hostPort,
    );
  const [open, bound, openNames] = [listenersOf(holders.open), listenersOf(holders.bound), new Set(holders.open)];
  const accepted = new Map<number, Frontend[]>();
  const problems = new Map<Frontend, ListenerFault>();

  async function findObstacle(frontend: Frontend): Promise<string | undefined> {
    const { hostPort, hostAddress, isFloating } = frontend;
    // A floating address belongs to its project, so it may take its clients from a port at all addresses.
    const rival = accepted
      .get(hostPort)
      ?.find((other) =>
        isFloating || other.isFloating ? other.hostAddress === hostAddress : overlaps(other, frontend),
      );
    if (rival !== undefined)
      return `the port is used for ${rival.protocol === "tcp" ? "a published service" : "routes"}`;
    const reserved = whyReserved(holders.ownPorts, { protocol: "tcp", hostPort });
    if (reserved !== undefined || open.get(hostPort)?.some((ours) => covers(ours, frontend))) return reserved;
    const sharesPort = bound.get(hostPort)?.some((ours) => overlaps(ours, frontend)) ?? false;
    let code = await tryPort(frontend, sharesPort);
    if (code === "EADDRNOTAVAIL" && isFloating)
      code = await tryPort({ hostAddress: UNUSED_ADDRESS, hostPort }, sharesPort);
    if (code === "EADDRNOTAVAIL") return "this machine does not have the address";
    return code === "EADDRINUSE" ? "another program or node on this machine uses the port" : code;
  }

  for (const frontend of frontends.toSorted(
    (one, other) => Number(openNames.has(other.name)) - Number(openNames.has(one.name)),
  )) {
    const obstacle = await findObstacle(frontend);
    if (obstacle === undefined) accepted.getOrInsert(frontend.hostPort, []).push(frontend);
    else problems.set(frontend, { cause: obstacle, problem: describe(frontend, obstacle) });
  }
  return problems;
}

function describe(frontend: Frontend, obstacle: string): string {
  const { protocol, title } = frontend;
  const fix = protocol === "tcp" ? "publish at another address or port" : `set network.${protocol}_listen on this node`;
  return `The proxy cannot listen on ${formatListener(frontend)}/tcp for ${title}: ${obstacle}. Free the port, or ${fix}. The node keeps trying.`;
}

/** Returns the code of the error, if there is one. */
async function tryPort(
  { hostAddress: host, hostPort: port }: Listener,
  reusePort: boolean,
): Promise<string | undefined> {
  const server = createServer().listen({ host, port, reusePort });
  try {
    await once(server, "listening");
    return undefined;
  } catch (error) {
    return systemCodeOf(error) ?? "it cannot be opened";
  } finally {
    server.close();
  }
}
