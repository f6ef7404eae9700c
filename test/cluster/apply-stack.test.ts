/** Web, worker, migration and PostgreSQL on three nodes with real guests, while a client sends requests. */
import assert from "node:assert/strict";
import { symlink, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { ApplyService, ApplyState } from "#gen/api/blixard/v1/apply_pb.ts";
import { GroupService } from "#gen/api/blixard/v1/group_pb.ts";
import { test } from "node:test";
import { hasEnded } from "#kinds/apply-state.ts";
import { startEdgeClient } from "#test/support/edge-client.ts";
import { buildPostgresImage, buildShopImage } from "#test/support/example-images.ts";
import { waitFor } from "#test/support/wait-for.ts";
import { isFailure, RELEASE_TIMEOUT_MS } from "./support/shop.ts";
import { withCluster } from "./support/test-cluster.ts";

const client = (fault: string, build: number): string => `
image = "shop"
memory = "192MiB"
network = "shop"
environment = ["PGHOST=db", "PGUSER=postgres", "SHOP_FAULT=${fault}", "BUILD=${build}"]
secrets = { PGPASSWORD = "db-password" }`;

/** The worker comes after the web, so the web has all its new members when the worker fails. */
const stackFile = (build: number, faultOfWorker: string): string => `
image = [{ name = "shop", source = "oci:shop-image:shop" }, { name = "postgres", source = "oci:postgres-image:postgres" }]
network = [{ name = "shop" }]
secret = [{ name = "db-password", generate = true }]
volume = [{ name = "pgdata", size = "256MiB" }]
service = [{ name = "web", network = "shop", select = "group=web", port = 8080, check = "http:/health" }]
route = [{ name = "shop", host = "shop.example.com", service = "web" }]

[[group]]
name = "worker"
after = ["migrate", "web"]
canary = "0s"${client(faultOfWorker, build)}

[[group]]
name = "web"
count = 2
after = "migrate"
canary = "0s"${client("none", build)}

[[job]]
name = "migrate"
after = "db"
on_demand = true
command = ["migrate"]${client("none", build)}

[[vm]]
name = "db"
image = "postgres"
memory = "384MiB"
network = "shop"
volumes = ["pgdata:/var/lib/postgresql"]
secrets = { POSTGRES_PASSWORD = "db-password" }
ready_command = "pg_isready"
`;

test("a stack starts in order, and a bad worker takes the web back, although the command and the leader are killed", (context) =>
  withCluster(context, { nodes: 3, driver: "qemu" }, async (cluster) => {
    const leader = await cluster.leader();
    const [machine = assert.fail()] = cluster.others(leader);
    const file = join(machine.node.directory, "shop.toml");
    await symlink(await buildShopImage(), join(machine.node.directory, "shop-image"));
    await symlink(await buildPostgresImage(), join(machine.node.directory, "postgres-image"));
    const web = () => machine.client(GroupService).getGroup({ name: "web" });
    const newest = async () => (await machine.client(ApplyService).listApplies({})).applies[0] ?? assert.fail();
    const slowly = { timeoutMs: RELEASE_TIMEOUT_MS };

    await writeFile(file, stackFile(1, "none"));
    const first = await machine.node.cli(["apply", "-f", file, "--wait"], slowly);
    assert.equal(first.exitCode, 0, first.stdout + first.stderr);
    assert.match(
      first.stdout,
      /\+ vm db\n.*~ job migrate runs\n\+ group web\n\+ group worker\n.*run 1 of job migrate succeeded\.$/ms,
    );

    const urls = cluster.machines.map(({ number }) => `http://${cluster.network.address(number)}`);
    const target = { host: "shop.example.com", urls, requestsPerSecond: 5 };
    await using customer = startEdgeClient(cluster.network.prefix(machine.number), target);
    for (const { name } of (await web()).status?.members ?? []) await customer.hears(name);
    customer.answers.length = 0;

    await writeFile(file, stackFile(2, "crash"));
    const killed = new AbortController();
    const command = machine.node.cli(["apply", "-f", file, "--wait"], { ...slowly, signal: killed.signal });
    const hasNewMember = async () => (await web()).status?.members.some(({ version }) => version === 2);
    await waitFor("a member of the new version", hasNewMember, RELEASE_TIMEOUT_MS);
    killed.abort();
    assert.notEqual((await command).exitCode, 0);
    await leader.killDaemon();
    await leader.start();
    await cluster.waitForReturn(leader);

    await waitFor("the end of the apply", async () => hasEnded(await newest()), RELEASE_TIMEOUT_MS);
    const { state, failure, jobRuns } = await newest();
    assert.deepEqual(
      [state, jobRuns],
      [ApplyState.WENT_BACK, ["run 2 of job migrate succeeded"]],
      failure?.message ?? "",
    );
    assert.match(failure?.message ?? "", /^group worker: version 2 /);
    const { assigned, status } = await web();
    assert.partialDeepStrictEqual(assigned?.versions[0], { number: 3, restores: 1 });
    for (const { name } of status?.members ?? []) await customer.hears(name);
    assert.deepEqual(customer.answers.filter(isFailure), []);
    await writeFile(file, stackFile(1, "none"));
    assert.equal((await machine.node.cli(["diff", "-f", file])).exitCode, 0);
  }));
