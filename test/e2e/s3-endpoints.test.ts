/** An S3 endpoint gives a project no more reach than egress would. */
import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { test } from "node:test";
import { SIMULATED_NODE, TestNode } from "#test/support/test-node.ts";

test("a node connects only to endpoints within the reach of their target, and follows no redirect", async (context) => {
  const paths: string[] = [];
  const server = createServer(({ url = "" }, response) => {
    paths.push(url);
    response.writeHead(307, { location: "/moved" }).end();
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  context.after(() => server.close());
  const { port } = server.address() as AddressInfo;
  await using node = await TestNode.start({ toml: SIMULATED_NODE });
  async function refusalOf(host: string, ...options: readonly string[]): Promise<string> {
    const environment = {
      AWS_ENDPOINT_URL: `http://${host}:${port}`,
      AWS_ACCESS_KEY_ID: "a",
      AWS_SECRET_ACCESS_KEY: "b",
    };
    const command = ["backup", "target", "create", "s3", "s3://bucket", "--no-encryption", ...options];
    return (await node.cli(command, { environment })).stderr;
  }
  for (const host of ["localhost", "0x7f.1"])
    assert.match(await refusalOf(host, "--reach", "private"), /--reach nodes/);
  assert.match(await refusalOf("10.1.2.3"), /--reach private/);
  assert.match(await refusalOf("[::ffff:127.0.0.1]", "--reach", "nodes"), /metadata service/);
  assert.deepEqual(paths, []);
  assert.match(await refusalOf("localhost", "--reach", "nodes"), /refused a request \(307/);
  assert.ok(paths.length > 0 && paths.every((path: string) => path.startsWith("/bucket")));
});
