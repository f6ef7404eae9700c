/** A server with two registered nodes, for commands about networks. Each test gives the nodes' answers. */
import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import type { TestContext } from "node:test";
import { runCli } from "#cli/run-cli.ts";
import type { NodeRegistration } from "#model/cluster/node.ts";
import { PATH_MTU } from "#model/network/mtu.ts";
import type { TunnelEndpoint } from "#model/network/network.ts";
import { SIMULATED_KEY } from "#network/simulated-plane.ts";
import type { Vm, VmStatus } from "#model/vm/vm.ts";
import type { NetworkReport, NodePlanes } from "#network/network-plane.ts";
import { placementKey, statusKey } from "#store/kv/keys.ts";
import { placementCodec, vmStatusCodec } from "#store/records/codecs.ts";
import { putRecord } from "#store/writes/transaction-parts.ts";
import { type ApiFixture, type ApiFixtureOptions, startApi } from "./api-server.ts";
import { FakeCliIo } from "./fake-cli-io.ts";
import { aPlacement } from "./placement-fixtures.ts";
import { anImage, aRegistration, aStatus } from "./store-fixtures.ts";

export const quietNode: NetworkReport = {
  problems: [],
  flows: [],
  isTruncated: false,
  paths: [],
  floatingAddresses: [],
};
const workingPlanes: NodePlanes = {
  inspect: async () => quietNode,
  probePath: async (_from, _networkId, nodeId) => ({ nodeId, state: "good", message: "" }),
  probePort: async () => ({ state: "listening" }),
  readListeners: async (_nodeId, listeners) => listeners.map(() => ({ kind: "open" })),
};

export function commandsAt({ addresses }: ApiFixture) {
  async function run(line: string) {
    const io = new FakeCliIo({
      environment: { BLIXARD_ENDPOINT: `unix:${addresses.unix}` },
      randomHex: (bytes) => randomBytes(bytes).toString("hex"),
    });
    return { exitCode: await runCli(line.split(" "), io), text: io.output + io.errors };
  }
  const expecting = (isSuccess: boolean) => async (line: string) => {
    const { exitCode, text } = await run(line);
    assert.equal(exitCode === 0, isSuccess, `${line}: ${text}`);
    return text;
  };
  return { succeed: expecting(true), fail: expecting(false) };
}

export function aTunnel(values: Partial<TunnelEndpoint> = {}): TunnelEndpoint {
  const wireGuard = { publicKey: SIMULATED_KEY, port: 7003 };
  return { address: "192.0.2.1", port: 7002, wireGuard, mtuBytes: PATH_MTU.default, ...values };
}

export async function registerNode({ nodes, cache }: ApiFixture, node: Partial<NodeRegistration>): Promise<void> {
  const registration = aRegistration({ tunnel: aTunnel(), ...node });
  const { revision } = await nodes.register({ registration, instanceId: "first", leaseTtlMs: 600_000 });
  await cache.waitForRevision(revision, new AbortController().signal);
}

/** What the scheduler and the node would store. */
async function runVmOn({ store, cache }: ApiFixture, { intent }: Vm, nodeId: string, status: Partial<VmStatus> = {}) {
  const vmId = intent.id;
  const placement = aPlacement({ vmId, nodeId });
  const success = [
    putRecord(placementKey(vmId), placementCodec, placement),
    putRecord(statusKey(nodeId, vmId), vmStatusCodec, aStatus({ vmId, nodeId, ...status })),
  ];
  await cache.waitForRevision((await store.transact({ compare: [], success })).revision, new AbortController().signal);
}

export async function prepare(
  context: TestContext,
  options: ApiFixtureOptions = {},
  node: Partial<NodeRegistration> = {},
) {
  const api = await startApi(context, { planes: workingPlanes, ...options });
  await api.manifests.create(anImage());
  for (const id of ["node-1", "node-2"]) await registerNode(api, { id, ...node });
  const vmOf = (name: string) => api.cache.snapshot().findVm(name, "default") ?? assert.fail(`no VM ${name}`);
  const run = (name: string, nodeId: string, status?: Partial<VmStatus>) => runVmOn(api, vmOf(name), nodeId, status);
  return { api, ...commandsAt(api), vmOf, run, addressOf: (name: string) => vmOf(name).intent.networkAddress?.address };
}

/** web-1 on node-1 and db on node-2 run in network shop. */
export async function prepareShop(context: TestContext, planes: Partial<NodePlanes> = {}) {
  const scene = await prepare(context, { planes: { ...workingPlanes, ...planes } });
  await scene.succeed("network create shop");
  for (const [name, label, nodeId] of [
    ["web-1", "web", "node-1"],
    ["db", "db", "node-2"],
  ] as const) {
    await scene.succeed(`vm create ${name} --image demo --network shop --label app=${label}`);
    await scene.run(name, nodeId);
  }
  return scene;
}
