/** Files and options as people write them, against the real API. */
import assert from "node:assert/strict";
import { dirname } from "node:path";
import { test } from "node:test";
import { createApplyScene } from "#test/support/apply-scene.ts";
import { aCreateVm, aSpec } from "#test/support/store-fixtures.ts";
import { waitFor } from "#test/support/wait-for.ts";

test("a folder is read whatever the case of its names, and one without a TOML file is refused", async (context) => {
  const scene = await createApplyScene(context);
  const folder = dirname(await scene.write("shop/b.yaml", "name: b"));
  assert.match((await scene.run("apply", "-f", folder)).errors, /has no TOML file/);
  await scene.write("shop/a.TOML", '[[network]]\nname = "a"\n');
  assert.match(await scene.succeed("apply", "-f", folder), /1 created/);
});

test("a file with only its project prunes all that it has created, as the refused deletion says", async (context) => {
  const scene = await createApplyScene(context);
  const project = 'default_project = "shop"\n[[project]]\nname = "shop"\n';
  await scene.succeed("apply", "-f", await scene.write("shop.toml", `${project}[[network]]\nname = "a"\n`));
  assert.match((await scene.run("project", "delete", "shop")).errors, /leave only its \[\[project\]\].*--prune/);
  await scene.succeed("apply", "-f", await scene.write("shop.toml", project), "--prune");
  await scene.succeed("project", "delete", "shop");
});

test("the API refuses a mistyped variable, but a VM that already has one can still be changed", async (context) => {
  const { api, succeed } = await createApplyScene(context);
  const spec = { image: "app", environment: ["export A=b"] };
  for (const [method, request] of [
    ["VmService/CreateVm", { name: "new", spec }],
    ["GroupService/CreateGroup", { name: "new", spec: { vm: spec } }],
  ] as const) {
    const headers = { authorization: `Bearer ${api.token}`, "content-type": "application/json" };
    const url = `http://${api.addresses.tcp}/blixard.v1.${method}`;
    const answer = await fetch(url, { method: "POST", headers, body: JSON.stringify(request) });
    assert.match(await answer.text(), /"invalid_argument".*begins with a keyword/);
  }
  await api.vms.create(aCreateVm({ name: "old", spec: aSpec(spec) }));
  await waitFor("the VM", () => api.cache.snapshot().findVm("old", "default"));
  await succeed("vm", "update", "old", "--env", "B=c", "--memory", "1GB");
  await succeed("vm", "restart", "old");
});
