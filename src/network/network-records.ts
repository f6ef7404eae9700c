/**
 * Records what the next daemon must know to serve this node's guests before it reaches the cluster. The kernel has the
 * rest. The files are in the run directory, because they describe namespaces, which end with the machine.
 */
import { readdir, rm } from "node:fs/promises";
import { join } from "node:path";
import * as z from "zod/mini";
import { matchJson } from "#base/json.ts";
import { NETWORK_MTU } from "#model/network/mtu.ts";
import type { NetworkMember } from "#model/network/network.ts";
import { replaceVolatileFile } from "#process/durable-file.ts";
import { readOrEmpty } from "#process/read-file.ts";
import type { NetworkChange } from "./network-plane.ts";
import type { Neighbors } from "./plan/neighbors.ts";
import type { NetworkView } from "./plan/network-state.ts";

const text = z.string();
const optionalText = z.optional(z.string());
const networkSchema = z.object({
  network: z.object({
    id: text,
    name: text,
    project: text,
    range: text,
    tunnelId: z.int(),
    egress: z.boolean(),
    egressRanges: z.array(text),
    isEncrypted: z.boolean(),
    mtuBytes: z._default(z.int(), NETWORK_MTU.default),
    isUserNetwork: z.optional(z.boolean()),
  }),
  members: z.array(
    z.object({
      id: text,
      name: text,
      address: text,
      nodeId: optionalText,
      nextNodeId: optionalText,
      isFormer: z.optional(z.boolean()),
    }),
  ),
  servedIds: z._default(z.record(text, z.array(text)), {}),
});
const wireGuardSchema = z.optional(z.object({ publicKey: text, port: z.int() }));
const peersSchema = z.array(
  z.object({ id: text, address: text, port: z.int(), wireGuard: wireGuardSchema, mtuBytes: z.optional(z.int()) }),
);

const PEERS = "peers.json";
const NETWORK = ".network.json";

export const pathOfNetwork = (directory: string, id: string, ending: string): string =>
  join(directory, `${encodeURIComponent(id)}${ending}`);

export async function writeNetworkRecord(
  directory: string,
  { network, servedIds }: Pick<NetworkView, "network" | "servedIds">,
  locals: Iterable<NetworkMember>,
): Promise<void> {
  const members = [...locals];
  const served = Object.fromEntries(members.map(({ id }) => [id, servedIds.get(id) ?? []]));
  // The schema leaves out the fields that the next daemon does not need.
  const record = networkSchema.parse({ network, members, servedIds: served });
  await replaceVolatileFile(pathOfNetwork(directory, network.id, NETWORK), JSON.stringify(record));
}

export async function removeNetworkRecord(directory: string, id: string): Promise<void> {
  await rm(pathOfNetwork(directory, id, NETWORK), { force: true });
}

export async function writePeersRecord(directory: string, neighbors: Neighbors): Promise<void> {
  await replaceVolatileFile(join(directory, PEERS), JSON.stringify([...neighbors.values()]));
}

/** The networks with their local members, and the nodes. */
export async function readRecords(directory: string): Promise<NetworkChange> {
  const read = (name: string): Promise<string> => readOrEmpty(join(directory, name));
  const names = (await readdir(directory).catch(() => [])).filter((name) => name.endsWith(NETWORK));
  const records = (await Promise.all(names.map(read))).flatMap((json) => matchJson(networkSchema, json) ?? []);
  const peers = records.length === 0 ? [] : (matchJson(peersSchema, await read(PEERS)) ?? []);
  const byId = <Value extends { id: string }>(values: readonly Value[]) => new Map(values.map((one) => [one.id, one]));
  const unknown = { labels: {}, epoch: 0, serviceIds: [], nodeId: undefined, nextNodeId: undefined };
  const members = records.flatMap(({ network, members: locals }) =>
    locals.map((member) => ({ ...unknown, ...member, networkId: network.id })),
  );
  return {
    isComplete: true,
    networks: byId(records.map(({ network }) => network)),
    members: byId(members),
    servedIds: new Map(records.flatMap(({ servedIds }) => Object.entries(servedIds))),
    rules: new Map(),
    services: new Map(),
    routes: new Map(),
    certificates: new Map(),
    peers: byId(peers.map(({ wireGuard, ...rest }) => ({ ...rest, wireGuard, isHealthy: true }))),
  };
}
