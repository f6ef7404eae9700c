/** `test/cluster/stolen-server.test.ts` has the same for embedded stores, with a thief. */
import assert from "node:assert/strict";
import { join } from "node:path";
import { test } from "node:test";
import { startExternalEtcd } from "#test/support/external-etcd.ts";
import { runCli, SIMULATED_NODE, TestNode } from "#test/support/test-node.ts";

type Authorities = Readonly<Record<"nodeAuthorities" | "storeAuthorities", readonly string[]>>;

for (const kind of ["its own", "an external"]) {
  test(`a single node with ${kind} store replaces its authorities, and a login follows`, async () => {
    await using etcd = kind === "an external" ? await startExternalEtcd("http") : undefined;
    const store = etcd === undefined ? "" : `store.endpoints = ["http://127.0.0.1:${etcd.port}"]\n`;
    await using node = await TestNode.start({ toml: store + SIMULATED_NODE });
    const environment = { XDG_CONFIG_HOME: join(node.directory, "laptop") };
    const { secret } = await node.json<{ secret: string }>(["access", "create", "ada", "--role", "admin"]);
    assert.equal((await runCli(["login", secret], { environment })).exitCode, 0);
    const before = await node.json<Authorities>(["cluster", "authorities"]);

    const replaced = await runCli(["cluster", "replace-authorities", "--yes", "--wait", "-o", "json"], { environment });
    assert.equal(replaced.exitCode, 0, replaced.stderr);
    const after = JSON.parse(replaced.stdout) as Authorities;
    const all = [before, after].flatMap((each) => [...each.nodeAuthorities, ...each.storeAuthorities]);
    assert.equal(new Set(all).size, 4);
    assert.ok(replaced.stderr.includes(`replaced its certificate authority by ${after.nodeAuthorities[0]}`));
    assert.match(node.output, /ReplaceAuthorities/, "the audit log has the request");
  });
}
