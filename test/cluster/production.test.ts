/**
 * Follows the last steps of the tutorial "Bring your Compose file" on three nodes. Two small guests stand in for its
 * shop, Pebble for Let's Encrypt, and a receiver on each node's loopback address for Slack.
 */
import assert from "node:assert/strict";
import { appendFile, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { test } from "node:test";
import { BACKUP_ROOT } from "#test/support/backup-root.ts";
import { type Pebble, preparePebble } from "#test/support/pebble.ts";
import { publishShell } from "#test/support/published-images.ts";
import { startHttpReceiver } from "#test/support/receivers.ts";
import { startRegistryDouble } from "#test/support/registry-double.ts";
import { waitFor } from "#test/support/wait-for.ts";
import { blockOf, openShell } from "./support/compose-tutorial.ts";
import type { MachineNetwork } from "./support/machine-network.ts";
import { forwardOtlp } from "./support/signals/signal-scene.ts";
import { type ClusterMachine, withCluster } from "./support/test-cluster.ts";

const CHAT_PORT = 8900;

const shopOf = (image: string): string => `name: shop
services:
  proxy:
    image: ${image}
    pull_policy: always
    command: sh -c 'mkdir /www; echo 1 tea >/www/orders; exec httpd -f -p 80 -h /www'
    expose: [80]
  db:
    image: ${image}
    pull_policy: always
    command: sh -c 'exec sleep 1000000'
    restart: always
    volumes: [data:/data]
volumes:
  data:
    x-blixard: { size: 64MiB }
x-blixard: { memory: 128MiB }
`;

test("a Compose file gets HTTPS and backups, and a lost machine is reported", async (context) => {
  await using stack = new AsyncDisposableStack();
  const chat = await startHttpReceiver(context);
  let pebble: Pebble;

  async function prepare({ number, node }: ClusterMachine, network: MachineNetwork): Promise<void> {
    stack.use(await forwardOtlp(network.prefix(number), { grpcEndpoint: chat.url }, CHAT_PORT));
    // The first node leads, so only it orders. Pebble validates the name at another one.
    if (number !== 1) return;
    const challenges = { address: network.address(2), port: 80 };
    pebble = stack.use(await preparePebble({ challenges, prefix: network.prefix(1) }));
    await pebble.start();
    const authority = `directory_url = "${pebble.directoryUrl}"\nca_file = "${pebble.caFile}"\n`;
    await appendFile(node.configFile, blockOf("toml config") + authority);
  }

  await withCluster(context, { nodes: 3, driver: "qemu", prepare }, async (cluster) => {
    await using registry = await startRegistryDouble();
    const first = cluster.machine(1);
    assert.equal(await cluster.leader(), first);
    const folder = first.node.directory;
    const shell = openShell(cluster, folder, "sh production", { CURL_HOME: folder });
    const follow = () => shell.run(first, shell.nextBlock().replace("/mnt/backups", BACKUP_ROOT));
    await writeFile(join(folder, "compose.yaml"), shopOf(await publishShell(registry, "1")));
    await writeFile(join(folder, "cluster.yaml"), blockOf("yaml file=cluster.yaml", -1));
    const root = join(folder, "root.pem");
    await writeFile(root, await shell.run(first, `curl --fail --cacert ${pebble.caFile} ${pebble.rootUrl}`));
    const resolved = `shop.example.com:443:${cluster.network.address(3)}`;
    await writeFile(join(folder, ".curlrc"), `cacert = "${root}"\nresolve = "${resolved}"\nnoproxy = "*"\n`);

    await follow();
    assert.match(await follow(), /^1 tea$/m);
    assert.match(await shell.run(first, "blixard backup get shop-db"), /shop-data/);
    assert.match(await shell.run(first, "blixard backup policy get shop"), /^VMs +1$/m);

    const ownChat = `http://127.0.0.1:${CHAT_PORT} --format slack --reach nodes`;
    await shell.run(first, shell.nextBlock().replace(/https:\S+/, ownChat));
    const lost = cluster.machine(3);
    const messagesAboutLoss = () => chat.requests.filter(({ body }) => body.includes(`${lost.id} is`));
    await lost.crash();
    await waitFor("the message about the loss", () => messagesAboutLoss().length > 0);
    assert.match(messagesAboutLoss()[0]?.body ?? "", /node-3 is down.*What the cluster did.*What to do/s);
    assert.match((await shell.attempt(first, "blixard problems")).output, /node-3 is down/);
    await lost.start();
    await waitFor("the message about its return", () => messagesAboutLoss().length > 1);
    assert.equal(shell.blocks.length, 0, "every command of this part has run");
  });
});
