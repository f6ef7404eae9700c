/**
 * Measures the daemon's CPU time for each group of an apply, of the lists and of a prune, with many groups over few.
 * Each group has three simulated members, a service, a route and three secrets.
 */
import assert from "node:assert/strict";
import { writeFile } from "node:fs/promises";
import { join } from "node:path";
import { setTimeout as delay } from "node:timers/promises";
import { createClient } from "@connectrpc/connect";
import { createGrpcTransport } from "@connectrpc/connect-node";
import { GroupService } from "#gen/api/blixard/v1/group_pb.ts";
import { RouteService } from "#gen/api/blixard/v1/route_pb.ts";
import { SecretService } from "#gen/api/blixard/v1/secret_pb.ts";
import { ServiceService } from "#gen/api/blixard/v1/service_pb.ts";
import { VmService } from "#gen/api/blixard/v1/vm_pb.ts";
import { SIMULATED_NODE, TestNode } from "#test/support/test-node.ts";
import { speedBudget } from "./budget.ts";
import { connectToNode } from "./connect-to-node.ts";
import { readCpuSeconds } from "./process-usage.ts";
import type { BenchmarkRow } from "./report.ts";
import { bootstrap, median } from "./statistics.ts";

const GROUPS = { few: 100, many: 1000 };
const PAIRS = 3;
const MEMBERS = 3;
/** A network has at most 256 services. */
const GROUPS_PER_NETWORK = 250;
/** One list is too short to be measured. */
const LISTED_GROUPS = 1000;
const TIMEOUT_MS = 3_600_000;
const STEPS = ["apply", "lists", "prune"] as const;
/** An apply needs at least one object. */
const KEPT = '[[network]]\nname = "kept"\n';

type Costs = Record<(typeof STEPS)[number], number>;

function tablesOf(index: number): string {
  const [name, network] = [`app${index}`, `net${Math.floor(index / GROUPS_PER_NETWORK)}`];
  const secrets = ["a", "b", "c"];
  return [
    index % GROUPS_PER_NETWORK === 0 ? `[[network]]\nname = "${network}"` : "",
    ...secrets.map((each) => `[[secret]]\nname = "${name}-${each}"\ngenerate = true`),
    `[[group]]\nname = "${name}"\ncount = ${MEMBERS}\nimage = "tiny"\nmemory = "128MiB"\nnetwork = "${network}"`,
    `labels = { app = "${name}" }`,
    `secrets = { ${secrets.map((each) => `"/run/secrets/${each}" = "${name}-${each}"`).join(", ")} }`,
    `[[service]]\nname = "${name}-http"\nnetwork = "${network}"\nselect = "app=${name}"\nport = 80`,
    `[[route]]\nname = "${name}"\nhost = "${name}.example.com"\nservice = "${name}-http"\n`,
  ].join("\n");
}

export async function benchApplyScale(groups = GROUPS, pairs = PAIRS): Promise<BenchmarkRow[]> {
  const vms = MEMBERS * groups.many;
  const capacity = `node.max_vms = ${vms}\nnode.capacity = { vcpus = ${vms}, memory = "1TiB", disk = "1TiB" }\n`;
  await using node = await TestNode.start({ toml: capacity + SIMULATED_NODE });
  await node.importDisk("tiny");
  await node.json(["project", "update", "default", "--max-objects", "100000"]);
  // The first round compiles the daemon's code.
  await measure(node, groups.few);
  const rounds: (readonly [Costs, Costs])[] = [];
  while (rounds.length < pairs) rounds.push([await measure(node, groups.few), await measure(node, groups.many)]);
  return STEPS.map((step) => ({
    what: `CPU for each group of the ${step}, ${groups.many} groups over ${groups.few}, median`,
    unit: "×",
    interval: bootstrap(rounds, (sample) => median(sample.map(([few, many]) => many[step] / few[step]))),
    budget: speedBudget({ atMost: 1.3 }),
    observations: pairs,
  }));
}

async function measure(node: TestNode, count: number): Promise<Costs> {
  const file = join(node.directory, "stack.toml");
  const transport = createGrpcTransport(await connectToNode(node));
  const lists = {
    groups: createClient(GroupService, transport).listGroups,
    services: createClient(ServiceService, transport).listServices,
    routes: createClient(RouteService, transport).listRoutes,
    secrets: createClient(SecretService, transport).listSecrets,
    vms: createClient(VmService, transport).listVms,
  };
  async function cpuMsOfEach(work: () => Promise<unknown>): Promise<number> {
    const before = await readCpuSeconds(node.daemonPid);
    await work();
    return (1000 * ((await readCpuSeconds(node.daemonPid)) - before)) / count;
  }
  async function applyText(text: string): Promise<void> {
    await writeFile(file, text);
    const args = ["apply", "-f", file, "--wait", "--prune", "--timeout", "1h"];
    const { exitCode, stderr } = await node.cli(args, { timeoutMs: TIMEOUT_MS });
    assert.equal(exitCode, 0, stderr);
  }

  const apply = await cpuMsOfEach(() =>
    applyText(KEPT + Array.from({ length: count }, (_, at) => tablesOf(at)).join("")),
  );
  const rounds = Math.ceil(LISTED_GROUPS / count);
  const listMs = await cpuMsOfEach(async () => {
    for (let round = 0; round < rounds; round++) for (const list of Object.values(lists)) await listAll(list);
  });
  const prune = await cpuMsOfEach(async () => {
    await applyText(KEPT);
    while ((await lists.vms({ pageSize: 1 })).vms.length > 0) await delay(1000);
  });
  console.error(
    `${count} groups, ms for each: apply ${apply.toFixed(1)}, lists ${(listMs / rounds).toFixed(2)}, prune ${prune.toFixed(1)}`,
  );
  return { apply, lists: listMs / rounds, prune };
}

async function listAll(list: (request: { pageToken: string }) => Promise<{ nextPageToken: string }>): Promise<void> {
  let pageToken = "";
  do pageToken = (await list({ pageToken })).nextPageToken;
  while (pageToken !== "");
}
