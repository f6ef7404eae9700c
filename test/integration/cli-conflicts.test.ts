/** Commands that meet the work of other callers, against the real API with a store in memory. */
import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { join } from "node:path";
import { test, type TestContext } from "node:test";
import { type ApiFixture, startApi } from "#test/support/api-server.ts";
import { FakeCliIo } from "#test/support/fake-cli-io.ts";
import { aKernel } from "#test/support/image-files.ts";
import { anImage } from "#test/support/store-fixtures.ts";
import { runCli } from "../../src/cli/run-cli.ts";

async function run({ addresses, directory }: ApiFixture, ...argv: readonly string[]) {
  const environment = { BLIXARD_ENDPOINT: `unix:${addresses.unix}`, BLIXARD_CACHE_DIR: join(directory, "cache") };
  const io = new FakeCliIo({ environment });
  return { exitCode: await runCli(argv, io), errors: io.errors };
}

async function addImage({ manifests, cache }: ApiFixture): Promise<void> {
  await cache.waitForRevision((await manifests.create(anImage())).revision);
}

async function serveKernel(context: TestContext): Promise<string> {
  const kernel = aKernel(5000);
  const site = createServer((_request, response) => response.end(kernel)).listen(0, "127.0.0.1");
  await once(site, "listening");
  context.after(() => site.close());
  return `http://127.0.0.1:${(site.address() as AddressInfo).port}/vmlinux`;
}

test("image import can be repeated with the same content, and other content is a new version", async (context) => {
  const [api, url] = [await startApi(context), await serveKernel(context)];
  async function importTiny(operationId: string, ...options: readonly string[]): Promise<number> {
    const { exitCode, errors } = await run(
      api,
      "image",
      "import",
      "tiny",
      "--kernel",
      url,
      "--operation-id",
      operationId,
      ...options,
    );
    assert.equal(exitCode, 0, errors);
    return api.cache.snapshot().earlierImages.size;
  }
  assert.deepEqual(
    [await importTiny("first"), await importTiny("same"), await importTiny("other", "--cmdline", "quiet")],
    [0, 0, 1],
  );
});

test("vm update does not overwrite a network that another caller has changed since it was read", async (context) => {
  const api = await startApi(context);
  await addImage(api);
  assert.equal((await run(api, "vm", "create", "web", "--image", "demo")).exitCode, 0);
  const networkOf = () => api.cache.snapshot().findVm("web")?.intent.spec.network;
  const port = { hostAddress: "127.0.0.1", hostPort: 8080, guestPort: 80, protocol: "tcp" };
  const publish = ["vm", "update", "web", "--publish", "8080:80"];

  // The second command runs after the first one has read the VM, and before its write.
  const transact = api.store.transact.bind(api.store);
  context.mock.method(api.store, "transact").mock.mockImplementationOnce(async (...request) => {
    assert.equal((await run(api, ...publish, "--operation-id", "publish")).exitCode, 0);
    return transact(...request);
  });
  const { exitCode, errors } = await run(api, "vm", "update", "web", "--egress");
  assert.deepEqual(networkOf(), { kind: "user", ports: [port], egress: false });
  assert.equal(exitCode, 1);
  assert.match(errors, /another request has changed the network of VM web/);

  assert.equal((await run(api, ...publish, "--operation-id", "publish")).exitCode, 0, "a retry is not a conflict");
  assert.equal((await run(api, "vm", "update", "web", "--egress")).exitCode, 0);
  assert.deepEqual(networkOf(), { kind: "user", ports: [port], egress: true });
});
