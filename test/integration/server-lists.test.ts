/** A laptop that has logged in follows the servers of its cluster. */
import assert from "node:assert/strict";
import { once } from "node:events";
import { type AddressInfo, createServer } from "node:net";
import { test } from "node:test";
import { openContextFiles } from "#cli/client/contexts.ts";
import { runCli } from "#cli/run-cli.ts";
import { startApi } from "#test/support/api-server.ts";
import { FakeCliIo } from "#test/support/fake-cli-io.ts";
import { anImage } from "#test/support/store-fixtures.ts";
import { waitFor } from "#test/support/wait-for.ts";
import { createTestFolder } from "#test/support/test-folder.ts";

test("a laptop learns of later servers, forgets former ones, and its watch goes on when its server stops", async (context) => {
  let servers: readonly string[] = [];
  const first = await startApi(context, { trust: true, serverAddresses: () => servers });
  const home = await createTestFolder("blixard-home-");
  async function run(environment: Readonly<Record<string, string>>, ...words: string[]): Promise<string> {
    const io = new FakeCliIo({ environment });
    assert.equal(await runCli(words, io), 0, io.errors);
    return io.output.trim();
  }
  const laptop = { HOME: home };
  const known = async () => (await openContextFiles(laptop).read("test")).servers;
  await run(
    laptop,
    "login",
    await run({ BLIXARD_ENDPOINT: `unix:${first.addresses.unix}` }, "cluster", "token", "create", "--role", "operator"),
  );
  await first.cache.waitForRevision((await first.manifests.create(anImage())).revision);

  const second = await startApi(context, { trust: true, store: first.store, serverAddresses: () => servers });
  const [one, two] = [first.addresses.tcp, second.addresses.tcp];
  servers = ["127.0.0.1:1", one];
  await run(laptop, "vm", "create", "web", "--image", anImage().name);
  assert.deepEqual(await known(), [one, "127.0.0.1:1"], "the one that has answered comes first");

  servers = [one, two];
  const watch = new FakeCliIo({ environment: laptop });
  const watching = runCli(["vm", "watch"], watch);
  await waitFor("the watch", () => watch.output.includes("web"));
  await first.server.stop({ timeoutMs: 0 });
  servers = [two];
  await run(laptop, "vm", "create", "db", "--image", anImage().name, "--operation-id", "second");
  await waitFor("the watch to go on", () => watch.output.includes("db") || watch.errors.includes("error"));
  watch.interrupt();
  assert.equal(await watching, 130, watch.errors);
  assert.equal(watch.output.match(/web/g)?.length, 1, "what has not changed is not printed again");
  assert.deepEqual(await known(), [two, one], "the address of the login is kept: it may be the only way in");

  const silent = createServer((socket) => socket.resume()).listen(0, "127.0.0.1");
  context.after(() => silent.close());
  await once(silent, "listening");
  const files = openContextFiles(laptop);
  const login = await files.read("test");
  await files.setServers(login, [`127.0.0.1:${(silent.address() as AddressInfo).port}`, two]);
  servers = [two, ...Array.from({ length: 2_000 }, (_, index) => `127.0.0.1:${10_000 + index}`)];
  const startMs = performance.now();
  await run(laptop, "vm", "list");
  assert.ok(performance.now() - startMs < 5_000, "a command does not wait for the timeout of a silent server");
  const learned = await known();
  assert.equal(learned.length, 17, "with an external store, every node can be a server");

  await files.setServers({ ...login, clusterId: "earlier" }, [one]);
  assert.deepEqual(await known(), learned, "a command of an earlier login to another cluster changes nothing");
});
