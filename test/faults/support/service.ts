/** Runs `examples/shop/shop.toml` on a test cluster as the tutorial does, with a customer who keeps ordering. */
import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { readFile, symlink, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { type Vm, VmService, VmState } from "#gen/api/blixard/v1/vm_pb.ts";
import type { TestCluster } from "#test/cluster/support/test-cluster.ts";
import { newTargetFolder } from "#test/support/backup-root.ts";
import { startEdgeClient } from "#test/support/edge-client.ts";
import { buildPostgresImage, buildShopImage, SHOP_DIR } from "#test/support/example-images.ts";
import { waitFor } from "#test/support/wait-for.ts";
import { makeCertificate } from "#test/support/web-certificates.ts";

const HOST = "shop.example.com";
const ADDRESS = "10.77.0.100";
/** The customer is in the namespace of the LAN's bridge, which no fault touches. */
const CUSTOMER = { machine: 0, address: "10.77.0.200/16" };
const ORDERS_PER_SECOND = 2;
/** This many confirmed orders show that the service works. */
const ENOUGH_ORDERS = 6;

export type Service = Awaited<ReturnType<typeof startService>>;

export async function startService(cluster: TestCluster) {
  const { node } = cluster.machine(1);
  const write = async (name: string, text: string): Promise<string> => {
    await writeFile(join(node.directory, name), text);
    return join(node.directory, name);
  };
  async function blixard(line: string, ...more: readonly string[]): Promise<string> {
    const { exitCode, stdout, stderr } = await node.cli([...line.split(" "), ...more], {
      environment: { BLIXARD_PROJECT: "shop" },
    });
    assert.equal(exitCode, 0, `${line}: ${stdout}${stderr}`);
    return stdout;
  }

  // The route gets an address that survives a node, and the policy works during the run.
  const declarations = (await readFile(join(SHOP_DIR, "shop.toml"), "utf8"))
    .replace(`host = "${HOST}"`, `$&\naddress = "${ADDRESS}"`)
    .replace(/schedule = .*\nkeep_daily = .*/, 'schedule = "@every 10m"\nkeep_last = 2');
  /** @param fault a word that the shop does not know gives another good version */
  const apply = async (fault: string, ...more: readonly string[]) =>
    blixard("apply -f", await write("shop.toml", declarations.replace("=none", `=${fault}`)), ...more);

  await symlink(await buildShopImage(), join(node.directory, "shop-image"));
  await symlink(await buildPostgresImage(), join(node.directory, "postgres-image"));
  const authority = await makeCertificate();
  const { chainPem, keyPem } = await makeCertificate({ names: [HOST], issuer: authority });
  await blixard("project create shop");
  await blixard(
    `certificate create shop --chain-file ${await write("chain.pem", chainPem)} --key-file`,
    await write("key.pem", keyPem),
  );
  const keyFile = await write("backup.key", randomBytes(32).toString("base64"));
  await blixard(`backup target create offsite ${newTargetFolder()} --key-file ${keyFile}`);
  await apply("none", "--wait");

  await cluster.network.run(CUSTOMER.machine, "ip", "address", "add", CUSTOMER.address, "dev", "bridge");
  const url = `https://${ADDRESS}`;
  const customer = startEdgeClient(cluster.network.prefix(CUSTOMER.machine), {
    urls: [url],
    host: HOST,
    authorityPem: authority.pem,
    requestsPerSecond: ORDERS_PER_SECOND,
    placesOrders: true,
  });
  const confirmedItems = (): string[] => customer.answers.flatMap((line) => / ordered (\S+)/.exec(line)?.[1] ?? []);

  const listVms = async (): Promise<readonly Vm[]> =>
    (await cluster.machine(1).client(VmService).listVms({ project: "shop" })).vms;

  async function findLostOrders(vm: string, items = confirmedItems()): Promise<string[]> {
    const rows = await blixard(`vm exec ${vm} -- psql --no-align --tuples-only --command`, "select item from orders");
    return [...new Set(items).difference(new Set(rows.split("\n")))];
  }

  return {
    blixard,
    apply,
    listVms,
    findLostOrders,

    /** @param from the number of answers to leave out */
    countOrders(from = 0) {
      const answers = customer.answers.slice(from).map((line) => line.slice(url.length + 1));
      const failures = answers.filter((answer) => !answer.startsWith("ordered "));
      return { total: customer.answers.length, confirmed: answers.length - failures.length, failures };
    },

    async takesOrders(count = ENOUGH_ORDERS): Promise<void> {
      const before = confirmedItems().length;
      await waitFor("more orders", () => confirmedItems().length >= before + count);
    },

    /** Waits until the service could lose any node again. A release may be in progress. */
    async settle(): Promise<void> {
      await waitFor("two web VMs that serve, and a database with two copies", async () => {
        const vms = await listVms().catch(() => []);
        const running = vms.filter(({ status }) => status?.state === VmState.RUNNING);
        const serving = running.filter(({ status }) => status?.checks.some(({ passing }) => passing));
        return serving.length >= 2 && running.some(({ diskCopy }) => diskCopy?.state === "complete");
      });
    },

    /** A backup that shares its data with all earlier ones has every order. */
    async restoresBackup(): Promise<void> {
      const items = confirmedItems();
      await blixard("backup create db --target offsite --wait");
      await blixard("backup restore db --as db-2 --wait");
      assert.deepEqual(await findLostOrders("db-2", items), [], "confirmed orders are missing in the backup");
      await blixard("vm exec db-2 -- pg_amcheck --install-missing --heapallindexed --relation orders");
    },

    [Symbol.asyncDispose]: () => customer[Symbol.asyncDispose](),
  };
}
