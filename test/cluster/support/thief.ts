/** Somebody with the disk of a server, who signs anything with the keys of both authorities. */
import { execFile } from "node:child_process";
import { once } from "node:events";
import type { IncomingMessage } from "node:http";
import { request } from "node:https";
import type { AddressInfo } from "node:net";
import { createServer } from "node:tls";
import { promisify } from "node:util";
import { ClusterService } from "#gen/api/blixard/v1/cluster_pb.ts";
import { type Authority, type ClusterAuthorities, hasPrivateKey } from "#model/access/authority.ts";
import { createAccessRepository } from "#store/repositories/access-repository.ts";
import { restoreSnapshot } from "#store/snapshot-file.ts";
import { createManualClock } from "#test/support/manual-clock.ts";
import { createMemoryKeyValueStore } from "#test/support/memory-store/memory-key-value-store.ts";
import { COMMON_SERVER_NAME, issueNodeCertificate } from "#trust/certificates.ts";
import { createKeyPair } from "#trust/key-pair.ts";
import { createSealingStore } from "#store/secret/sealing-store.ts";
import { createMemoryKeyring } from "#test/support/memory-keyring.ts";
import { Secret } from "#base/secret.ts";
import type { ClusterMachine, TestCluster } from "./test-cluster.ts";

export interface Identity {
  readonly key: string;
  readonly cert: string;
}

/** Gives this process an address in the network of the machines. The test runner has put it in a namespace of its own. */
export async function joinNetwork({ network }: TestCluster): Promise<AsyncDisposable> {
  const ip = (line: string): Promise<unknown> => promisify(execFile)("ip", line.split(" "));
  await network.run(0, "ip", ...`link add outside type veth peer name machines netns ${process.pid}`.split(" "));
  await network.run(0, "ip", ..."link set outside master bridge up".split(" "));
  await ip("addr add 10.77.200.1/16 dev machines");
  await ip("link set machines up");
  return { [Symbol.asyncDispose]: async () => void (await ip("link delete machines")) };
}

/** What somebody finds who has the cluster's key, and can read the store now. */
export async function readAuthorities(machine: Pick<ClusterMachine, "client">): Promise<ClusterAuthorities> {
  async function* file(): AsyncGenerator<Uint8Array> {
    for await (const { data } of machine.client(ClusterService).saveSnapshot({})) yield data;
  }
  const store = createMemoryKeyValueStore({ clock: createManualClock() });
  await restoreSnapshot(store, file());
  const { keyFile } = await machine.client(ClusterService).saveClusterKey({});
  const keyring = createMemoryKeyring(() => [new Secret(keyFile)]);
  const record = await createAccessRepository(createSealingStore(store, keyring)).authorities();
  if (record === undefined) throw new Error("the snapshot has no authorities");
  return record.value;
}

export function privateKeysOf({ nodes, peers }: ClusterAuthorities): readonly string[] {
  return [...nodes, ...peers].filter(hasPrivateKey).map(({ privateKeyPem }) => privateKeyPem.reveal());
}

export async function forge(authority: Authority | undefined, clusterId: string, nodeId: string): Promise<Identity> {
  if (authority === undefined) throw new Error("the key of the authority is missing");
  const { publicKey, privateKeyPem } = createKeyPair();
  const cert = await issueNodeCertificate({
    authority,
    clusterId,
    nodeId,
    addresses: [],
    publicKey,
    nowMs: Date.now(),
  });
  return { key: privateKeyPem.reveal(), cert };
}

/** The status and the body of the answer. Undefined: the connection was refused. A body makes it a POST. */
export function ask(url: string, identity: Identity, body?: string): Promise<string | undefined> {
  const headers = { "content-type": "application/json" };
  const options = { ...identity, rejectUnauthorized: false, servername: COMMON_SERVER_NAME, agent: false, headers };
  return new Promise((resolve) => {
    request(url, { ...options, method: body === undefined ? "GET" : "POST" }, (answer) => {
      answer.toArray().then(
        (parts) => resolve(`${answer.statusCode} ${parts.join("")}`),
        () => resolve(undefined),
      );
    })
      .on("error", () => resolve(undefined))
      .end(body);
  });
}

/** A call that lasts until the node ends it. */
export async function openWatch(origin: string, identity: Identity): Promise<IncomingMessage> {
  const headers = { "content-type": "application/connect+json" };
  const options = { ...identity, rejectUnauthorized: false, agent: false, method: "POST", headers };
  const call = request(`${origin}/blixard.v1.VmService/WatchVms`, options).end("\0\0\0\0\u0002{}");
  const [answer] = (await once(call, "response")) as [IncomingMessage];
  call.on("error", () => undefined);
  return answer.on("error", () => undefined).resume();
}

/**
 * Poses as a server, and counts the requests of logins and commands, which use HTTP/1.1. A login may also ask it over
 * HTTP/2 whether its authority is a successor. That request has no secret.
 */
export async function pose(identity: Identity) {
  let receivedBytes = 0;
  const server = createServer({ ...identity, ALPNProtocols: ["h2", "http/1.1"] }, (socket) => {
    socket.on("error", () => undefined);
    socket.on("data", (data: Buffer) => {
      if (socket.alpnProtocol !== "h2") receivedBytes += data.length;
      socket.destroy();
    });
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  return {
    address: `127.0.0.1:${(server.address() as AddressInfo).port}`,
    receivedBytes: () => receivedBytes,
    [Symbol.dispose]: () => void server.close(),
  };
}
