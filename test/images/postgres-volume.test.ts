/**
 * PostgreSQL under pgbench, on a volume with two copies, loses no committed transaction.
 *
 * Each transaction stores its own name. pgbench logs that name when the server has confirmed the commit, and the log leaves
 * the guest line by line. So the test knows what the database must contain, whatever happens to the guest.
 */
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { randomBytes } from "node:crypto";
import { cp, mkdtempDisposable, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test, type TestContext } from "node:test";
import { type Vm, VmState } from "#gen/api/blixard/v1/vm_pb.ts";
import { findTool } from "#process/find-tool.ts";
import { type ClusterMachine, type TestCluster, withCluster } from "#test/cluster/support/test-cluster.ts";
import { newTargetFolder } from "#test/support/backup-root.ts";
import { hasRoot } from "#test/support/capability.ts";
import { buildPostgresImage } from "#test/support/example-images.ts";
import { imageTools } from "#test/support/image-files.ts";
import { TestNode } from "#test/support/test-node.ts";
import { DEADLINE_MS, waitFor } from "#test/support/wait-for.ts";

/** initdb refuses a folder that is not empty, or that belongs to another user. */
const START = "[ -s $PGDATA/PG_VERSION ] || initdb --no-locale --data-checksums --auth=trust; exec postgres --jit=off";

/** The transaction of pgbench, with a name. */
const TRANSACTION = String.raw`
\set n :n + 1
\set aid random(1, 100000)
\set tid random(1, 10)
\set delta random(-5000, 5000)
begin;
update pgbench_accounts set abalance = abalance + :delta where aid = :aid;
update pgbench_tellers set tbalance = tbalance + :delta where tid = :tid;
update pgbench_branches set bbalance = bbalance + :delta where bid = 1;
insert into pgbench_history values (:tid, 1, :aid, :delta, now(), :round || '-' || :client_id || '-' || :n);
end;
`;
/** pgbench writes its log line by line only to a terminal. */
const BENCHMARK = `printf %s "$2" >/tmp/script && ln -sf /dev/stdout /tmp/log.$$ &&
exec pgbench --no-vacuum --client 2 --time 8 --file /tmp/script -D n=0 -D round=$1 --log --log-prefix /tmp/log`;
const BALANCES = `select count(distinct total) from (
  select sum(abalance) as total from pgbench_accounts union all select sum(tbalance) from pgbench_tellers
  union all select sum(bbalance) from pgbench_branches union all select sum(delta) from pgbench_history) totals`;

async function run(node: TestNode, line: string, ...more: readonly string[]): Promise<string> {
  const { exitCode, stdout, stderr } = await node.cli([...line.split(" "), ...more], { timeoutMs: DEADLINE_MS });
  assert.equal(exitCode, 0, `${line}: ${stdout}${stderr}`);
  return stdout;
}

const query = (node: TestNode, sql: string) => run(node, "vm exec db -- psql --no-align --tuples-only --command", sql);

async function check(context: TestContext, node: TestNode, when: string, committed: readonly string[]): Promise<void> {
  const stored = new Set((await query(node, "select trim(filler) from pgbench_history")).split("\n"));
  const missing = committed.filter((name) => !stored.has(name));
  assert.deepEqual(missing, [], `${when}, committed transactions are missing`);
  assert.equal(await query(node, BALANCES), "1\n", `${when}, a transaction is only there in part`);
  await run(node, "vm exec db -- pg_amcheck --install-missing --heapallindexed --relation pgbench_*");
  context.diagnostic(`${when}: all ${committed.length} committed transactions are there`);
}

/** The VM `db` in a cluster, and what its server has confirmed. */
function openDatabase(cluster: TestCluster) {
  let rounds = 0;
  const database = {
    caller: cluster.machine(1),
    committed: [] as string[],
    /** When it runs with a complete copy. */
    protectedVm: (except?: ClusterMachine): Promise<Vm> =>
      waitFor("the database to run with two copies", async () => {
        const vm = (await database.caller.vms().catch(() => [])).find(({ name }) => name === "db");
        const runs = vm?.status?.state === VmState.RUNNING && vm.status.nodeId !== except?.id;
        return runs && vm.diskCopy?.state === "complete" && vm;
      }),
    /** It ends early if the guest moves or dies. */
    async benchmark(): Promise<void> {
      const round = String(++rounds);
      const words = ["vm", "exec", "db", "--tty", "--", "sh", "-c", BENCHMARK, "sh", round, TRANSACTION];
      const { stdout } = await database.caller.node.cli(words, { timeoutMs: 120_000 });
      for (const [, client, n] of stdout.matchAll(/^(\d+) (\d+) \d+ 0 \d+ \d+\r?\n/gm)) {
        database.committed.push(`${round}-${client}-${n}`);
      }
    },
    /** `work` begins when pgbench commits, and pgbench runs until `work` has ended. */
    async underLoad(work: () => Promise<unknown>): Promise<void> {
      const count = async () => Number(await query(database.caller.node, "select count(*) from pgbench_history"));
      const [stored, committed] = [await count(), database.committed.length];
      const over = new AbortController();
      const load = (async () => {
        while (!over.signal.aborted) await database.benchmark();
      })();
      try {
        await waitFor("pgbench to commit", async () => (await count()) > stored + 10, 180_000);
        await work();
      } finally {
        over.abort();
        await load;
      }
      assert.ok(database.committed.length > committed, "the log of pgbench has arrived");
    },
    /** Its node loses its power, and returns when the database has two copies again. */
    async failOver(): Promise<void> {
      const lost = cluster.machineOf((await database.protectedVm()).status?.nodeId ?? "");
      database.caller = cluster.others(lost)[0] ?? assert.fail("the cluster has other nodes");
      await database.underLoad(() => lost.crash());
      await database.protectedVm(lost);
      await lost.start();
      await cluster.waitForReturn(lost);
    },
  };
  return database;
}

/** Resolves with the source of an image that differs in one variable. */
async function patchImage(layout: string, directory: string): Promise<string> {
  const copy = join(directory, "patched");
  await cp(layout, copy, { recursive: true });
  const args = ["config", "--image", `${copy}:postgres`, "--config.env", "PATCHED=yes"];
  execFileSync(findTool("umoci", imageTools.tools), args);
  return `oci:${copy}:postgres`;
}

test("PostgreSQL keeps every committed transaction through moves, failovers, snapshots, a new image and a restore", async (context) => {
  if (!hasRoot(context)) return;
  await using folder = await mkdtempDisposable(join(tmpdir(), "blixard-postgres-"));
  const key = join(folder.path, "backup.key");
  const createTarget = `backup target create offsite ${newTargetFolder()} --key-file ${key}`;
  let backedUp: readonly string[] = [];

  await withCluster(context, { nodes: 3, driver: "qemu" }, async (cluster) => {
    const database = openDatabase(cluster);
    const blixard = (line: string, ...more: readonly string[]) => run(database.caller.node, line, ...more);
    const checkAll = (when: string) => check(context, database.caller.node, when, database.committed);
    const image = await buildPostgresImage();
    await blixard("image import postgres", `oci:${image}:postgres`);
    await blixard("volume create pgdata --size 1GiB --copies 2");
    const settings = "--memory 384MiB --volume pgdata:/volume --env PGDATA=/volume --ready-command pg_isready";
    await blixard(`vm create db --image postgres ${settings} --wait -- sh -c`, START);
    await blixard("vm exec db -- pgbench --initialize --init-steps dtGp --quiet");
    await database.protectedVm();

    await database.underLoad(() => blixard("vm migrate db --wait"));
    await database.protectedVm();
    const inSnapshot = [...database.committed];
    await database.underLoad(() => blixard("vm snapshot create db early"));
    await database.failOver();
    await checkAll("after a move and a failover");

    await database.underLoad(() => blixard("vm migrate db --wait"));
    await database.failOver();
    await checkAll("after another move and failover");

    await blixard("vm stop db --wait");
    await blixard("vm snapshot restore db early");
    await blixard("vm start db --wait");
    const later = database.committed.at(-1);
    database.committed = inSnapshot;
    await checkAll("back at the snapshot");
    assert.equal(
      await query(database.caller.node, `select count(*) from pgbench_history where filler = '${later}'`),
      "0\n",
    );

    await blixard("image import postgres-patched", await patchImage(image, folder.path));
    await blixard("vm update db --image postgres-patched");
    await database.underLoad(() => blixard("vm restart db --wait"));
    assert.equal(await blixard("vm exec db -- printenv PATCHED"), "yes\n");
    await checkAll("with a new image");
    assert.match(await blixard("vm snapshot list db"), /^early .*pgdata/m);

    await database.protectedVm();
    await writeFile(key, randomBytes(32).toString("base64"));
    await blixard(createTarget);
    backedUp = [...database.committed];
    await database.underLoad(() => blixard("backup create db --target offsite --wait"));
  });

  await using node = await TestNode.start();
  await run(node, createTarget);
  await run(node, "backup restore db --target offsite --wait");
  await run(node, "vm start db --wait");
  await check(context, node, "on a new cluster", backedUp);
  await run(node, "vm exec db -- pg_amcheck --heapallindexed");
});
