/**
 * Carries the kernel's entries for the connections of a VM to another node. Pure.
 *
 * Both nodes of a connection track it. The client's node translates a service's address, so its entry has two forms of
 * the connection. The server's node sees only the translated form. A move can make a node one of these, or both.
 */
import * as z from "zod/mini";
import { matchJson } from "#base/json.ts";
import { type AddressRange, rangeContains } from "#model/address-range.ts";
import { isInRange } from "#model/network/plan-address.ts";
import { CHECK_SOURCES } from "./plan-edge-links.ts";

const endSchema = z.object({ address: z.ipv4(), port: z.int().check(z.gte(0), z.lte(65_535)) });
const word = z.string().check(z.regex(/^[A-Z][A-Z0-9_,]{0,63}$/));

const connectionSchema = z.object({
  protocol: z.enum(["tcp", "udp"]),
  /** The two ends as the client sees them. */
  client: endSchema,
  service: endSchema,
  /** The two ends as the server sees them. */
  peer: endSchema,
  server: endSchema,
  timeoutSeconds: z.int().check(z.gte(0)),
  flags: word,
  /** Only TCP has a state. */
  state: z.optional(word),
});

const handOverSchema = z.object({ nodeId: z.string(), connections: z.array(connectionSchema) });

export type Connection = z.output<typeof connectionSchema>;
export type HandOver = z.output<typeof handOverSchema>;

/** Twice what a VM may open. Further connections go on if their next packet comes from the client. */
export const MAXIMUM_CONNECTIONS = 65_536;
/** A busy VM has many thousands, and waits for them while it is halted. */
const MAXIMUM_ENDED = 1_024;
const ENDED = / --state (?:TIME_WAIT|CLOSE)\b/;
/** The other end may have to send several times before the guest runs again. */
const MINIMUM_TIMEOUT_SECONDS = 60;

export function parseHandOver(text: string): HandOver | undefined {
  return matchJson(handOverSchema, text);
}

/**
 * Reads the output of `conntrack --dump --output save`. Leaves out other protocols. Of the connections that have ended, it
 * keeps the latest: the guest may have missed their last packet, or the kernel may be wrong about them.
 */
export function parseConnections(output: string): readonly Connection[] {
  const { open = [], ended = [] } = Object.groupBy(output.split("\n"), (line) => (ENDED.test(line) ? "ended" : "open"));
  const latest = ended
    .map((line) => ({ line, timeoutSeconds: Number(/ -t (\d+)/.exec(line)?.[1]) }))
    .toSorted((one, other) => other.timeoutSeconds - one.timeoutSeconds)
    .slice(0, MAXIMUM_ENDED);
  return [...open, ...latest.map(({ line }) => line)].flatMap((line) => {
    const values = new Map(line.matchAll(/ (-[a-z-]+) (\S+)/g).map(([, name, value]) => [name, value]));
    const endOf = (address: string | undefined, port: string) => ({ address, port: Number(values.get(port)) });
    const { data } = connectionSchema.safeParse({
      protocol: values.get("-p"),
      client: endOf(values.get("-s"), "--sport"),
      service: endOf(values.get("-d"), "--dport"),
      peer: endOf(values.get("-n") ?? values.get("-q"), "--reply-port-dst"),
      server: endOf(values.get("-g") ?? values.get("-r"), "--reply-port-src"),
      timeoutSeconds: Number(values.get("-t")),
      flags: values.get("-u"),
      state: values.get("--state"),
    });
    return data ?? [];
  });
}

/** Connections to the outside and to the node itself end at a program of the node, which stays behind. */
export function canMove({ client, server }: Connection, range: AddressRange, gateway: string): boolean {
  const isCheck = client.address === gateway || isInRange(CHECK_SOURCES, client.address);
  return rangeContains(range, server.address) && server.address !== gateway && !isCheck;
}

/**
 * Input for `conntrack --load-file` on the node to which the VM has moved.
 * @param isHere whether an address belongs to this node or to one of its VMs. Their entries are right already
 */
export function planArrival(
  address: string,
  connections: readonly Connection[],
  isHere: (address: string) => boolean,
): readonly string[] {
  const own = connections.filter(({ client }) => client.address === address);
  const incoming = connections.filter(({ client }) => client.address !== address && !isHere(client.address));
  return [`-D -s ${address}`, ...[...own, ...incoming.map(asServerSees)].map(addCommand)];
}

/** The same for the node that the VM has left. @param connections those that the VM has opened */
export function planDeparture(
  address: string,
  connections: readonly Connection[],
  isHere: (address: string) => boolean,
): readonly string[] {
  const staying = connections.filter(({ server }) => server.address !== address && isHere(server.address));
  return [`-D -s ${address}`, ...staying.map(asServerSees).map(addCommand)];
}

function asServerSees(connection: Connection): Connection {
  return { ...connection, client: connection.peer, service: connection.server };
}

export function addCommand({
  protocol,
  client,
  service,
  peer,
  server,
  timeoutSeconds,
  flags,
  state,
}: Connection): string {
  const textOf = ({ address, port }: Connection["client"]): string => `${address}:${port}`;
  return [
    `-A -p ${protocol} -s ${client.address} -d ${service.address} --sport ${client.port} --dport ${service.port}`,
    `-t ${Math.max(MINIMUM_TIMEOUT_SECONDS, timeoutSeconds)} -u ${flags}`,
    ...(state === undefined ? [] : [`--state ${state}`]),
    ...(textOf(server) === textOf(service) ? [] : [`-g ${textOf(server)}`]),
    ...(textOf(peer) === textOf(client) ? [] : [`-n ${textOf(peer)}`]),
  ].join(" ");
}
