/** Two real nodes serve a guest by HTTPS. Pebble validates the name at the one that does not lead. */
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { appendFile } from "node:fs/promises";
import { join } from "node:path";
import { test } from "node:test";
import { promisify } from "node:util";
import { succeeds } from "#base/waiting.ts";
import { importDemoImage } from "#test/support/demo-image.ts";
import { acmeSection, certificateWhen, type Pebble, preparePebble } from "#test/support/pebble.ts";
import { DEADLINE_MS, waitFor } from "#test/support/wait-for.ts";
import type { MachineNetwork } from "./support/machine-network.ts";
import { type ClusterMachine, withCluster } from "./support/test-cluster.ts";

const HOST = "shop.example.com";
const CLIENT = join(import.meta.dirname, "support/https-client.ts");
/** Its last third must be enough for an order on a busy machine. */
const LIFETIME_SECONDS = 120;

test("a certificate is issued after an outage of the authority, and its renewal loses no request", async (context) => {
  await using stack = new AsyncDisposableStack();
  let pebble: Pebble;

  async function prepare({ number, node }: ClusterMachine, network: MachineNetwork): Promise<void> {
    if (number !== 1) return;
    const challenges = { address: network.address(2), port: 80 };
    pebble = stack.use(
      await preparePebble({ challenges, prefix: network.prefix(1), lifetimeSeconds: LIFETIME_SECONDS }),
    );
    await appendFile(node.configFile, acmeSection(pebble));
  }

  await withCluster(context, { nodes: 2, driver: "qemu", prepare }, async (cluster) => {
    const { network } = cluster;
    const { node } = cluster.machine(1);
    assert.equal((await cluster.machine(1).status()).leaderNodeId, "node-1");
    await importDemoImage(node);
    for (const line of [
      "network create shop",
      "vm create web --image demo --memory 128MiB --network shop --label app=web --wait",
      "service create web --network shop --select app=web --port 80",
      `certificate create shop --host ${HOST}`,
      `route create shop --host ${HOST} --service web --certificate shop`,
    ])
      await node.json(line.split(" "));
    await certificateWhen(node, "to fail", ({ order }) => order?.problem.includes("ECONNREFUSED") === true);
    await pebble.start();
    await certificateWhen(node, "to be issued", ({ served }) => served !== undefined);

    function callUntilSeen(certificates: number) {
      const [program, ...args] = [...network.prefix(1), process.execPath, CLIENT];
      const words = [pebble.rootUrl, HOST, String(certificates), network.address(1), network.address(2)];
      return promisify(execFile)(program, [...args, ...words], { timeout: DEADLINE_MS });
    }
    await waitFor("both nodes to answer HTTPS", () => succeeds(callUntilSeen(1)));
    context.diagnostic((await callUntilSeen(2)).stdout);
  });
});
