/** A real PostgreSQL and a real client in a private network, on two nodes. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { VmState } from "#gen/api/blixard/v1/vm_pb.ts";
import { withCluster } from "#test/cluster/support/test-cluster.ts";
import { buildPostgresImage } from "#test/support/example-images.ts";
import { waitFor } from "#test/support/wait-for.ts";

/** The table needs hundreds of full packets, which only pass if the MTU is right. */
const ROWS = 20_000;

test("psql reaches PostgreSQL on another node by its name, as long as a rule allows it", (context) =>
  withCluster(context, { nodes: 2, driver: "qemu" }, async (cluster) => {
    const run = (line: string, ...more: readonly string[]) =>
      cluster.machine(1).node.cli([...line.split(" "), ...more]);
    async function blixard(line: string, ...more: readonly string[]): Promise<string> {
      const { exitCode, stdout, stderr } = await run(line, ...more);
      assert.equal(exitCode, 0, `${line}: ${stdout}${stderr}`);
      return stdout;
    }
    const create = (name: string, node: string, ...more: readonly string[]) =>
      blixard(
        `vm create ${name} --image postgres --network shop --label app=${name} --constraint machine=${node}`,
        ...more,
      );
    const psql = (host: string) => `vm exec web -- psql -h ${host} --no-align --tuples-only --quiet --command`;

    await blixard("image import postgres", `oci:${await buildPostgresImage()}:postgres`);
    await blixard("network create shop");
    await blixard("network allow shop --from app=web --to app=db --port 5432");
    await create("db", "node-1", "--env", "POSTGRES_PASSWORD=secret", "--ready-command", "pg_isready");
    await create("web", "node-2", "--env", "PGPASSWORD=secret", "--", "sleep", "infinity");
    // On a busy machine, the first start may fail, which would end `--wait`.
    const vms = await waitFor("both VMs to run", async () => {
      const all = await cluster.machine(1).vms();
      return all.every(({ status }) => status?.state === VmState.RUNNING) && all;
    });

    const addresses = new Map(vms.map(({ name, address }) => [name, address]));
    const fill = `create table orders as select md5(n::text) from generate_series(1, ${ROWS}) n`;
    const seen = await blixard(psql("db"), `${fill}; select host(inet_client_addr())`);
    assert.equal(seen, `${addresses.get("web")}\n`);
    const orders = await blixard(psql("db.shop.internal"), "table orders");
    assert.equal(orders.match(/^[0-9a-f]{32}$/gm)?.length, ROWS);
    const allowed = await blixard("explain connection web db:5432");
    assert.match(allowed, /^web can reach db:5432\n/);
    context.diagnostic(allowed);
    assert.match((await run("explain connection web db:22")).stdout, /^web cannot reach db:22: no rule allows/);

    await blixard("vm update web --label app=blog");
    const refused = await run(psql("db"), "select 1");
    assert.match(refused.stderr, /connection to server at "db" \(.*\), port 5432 failed: Connection refused/);
    assert.match((await run("explain connection web db:5432")).stdout, /^web cannot reach db:5432: no rule allows/);
    assert.match(await blixard("network flows shop --refused"), /^web +db +5432\/tcp +refused/m);
  }));
