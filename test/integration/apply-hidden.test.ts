/** What a file takes from `.env` reaches the guest, but no answer, no plan and no export. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { groupKind } from "#kinds/declared/group/group.ts";
import { applied, type ApplyScene, createApplyScene, refused } from "#test/support/apply-scene.ts";

const fileOf = (kind: string, port = 1): string => `env_file = ".env"
[[${kind}]]
name = "cache"
image = "app"
command = ["redis-server", "--requirepass", "\${env:PASSWORD}", "--port=${port}", "$\${env:KEPT}"]
ready_command = "redis-cli -a \${env:PASSWORD} ping"
environment = { URL = "redis://:\${env:PASSWORD}@cache" }
[${kind}.programs.worker]
entrypoint = ["work", "--key=\${env:PASSWORD}"]
`;

function storedCommand({ api }: ApplyScene): readonly string[] | undefined {
  const view = api.cache.snapshot();
  return (view.findVm("cache")?.intent.spec ?? view.object(groupKind, "default", "cache")?.spec.vm)?.command;
}

for (const kind of ["vm", "group"]) {
  test(`the commands and variables of a [[${kind}]] hide their values from .env`, async (t) => {
    const scene = await createApplyScene(t);
    await scene.write(".env", "\uFEFFPASSWORD='hush-1' \r\n");
    assert.partialDeepStrictEqual(await scene.apply(fileOf(kind)), { exitCode: 0, errors: "" });
    assert.deepEqual(storedCommand(scene), ["redis-server", "--requirepass", "hush-1", "--port=1", "${env:KEPT}"]);
    assert.match(await scene.succeed(kind, "get", "cache"), /--requirepass '\(not shown\)' --port=1/);
    assert.doesNotMatch(await scene.succeed(kind, "get", "cache", "-o", "json"), /hush/);

    await scene.write(".env", "PASSWORD=hush-2\n");
    const { output } = await scene.diff(fileOf(kind, 2));
    assert.match(output, /"--requirepass", "\(not shown\)", "--port=1".* → .*"\(not shown\)", "--port=2"/);
    assert.match(output, /ready_command: changed/);
    const json = (await scene.diff(fileOf(kind, 2), "-o", "json")).output;
    const done = await applied(scene, fileOf(kind, 2));
    const exported = await scene.succeed("export");
    assert.doesNotMatch(output + json + done + exported, /hush/);

    // The export is a file again, whose references bring the same values.
    assert.match(exported, /"--requirepass", "\$\{env:PASSWORD\}", "--port=2", "\$\$\{env:KEPT\}"/);
    const prefix = `SECRET_DEFAULT_${kind}_CACHE`;
    Object.assign(scene.environment, {
      PASSWORD: "hush-2",
      [`${prefix}_readyCommand`]: "redis-cli -a hush-2 ping",
      [`${prefix}_worker_entrypoint_1`]: "--key=hush-2",
      [`${prefix}_env_URL`]: "redis://:hush-2@cache",
    });
    assert.partialDeepStrictEqual(await scene.diff(exported), { exitCode: 0 });
  });
}

test("the shell comes before .env, which must exist", async (t) => {
  const scene = await createApplyScene(t);
  assert.match(await refused(scene, fileOf("vm")), /shop.toml:1:1: .env cannot be read/);
  await scene.write(".env", "PASSWORD=of-the-file\n");
  scene.environment["PASSWORD"] = "of-the-shell";
  await applied(scene, fileOf("vm"));
  assert.equal(storedCommand(scene)?.[2], "of-the-shell");
});

test("a password that a file has literally is in no plan and no export, and a change of it is applied", async (t) => {
  const scene = await createApplyScene(t);
  const literal = (password: string): string => `[[group]]
name = "cache"
image = "app"
command = ["redis-server", "--requirepass", "${password}"]
environment = { DB_PASSWORD = "${password}", MODE = "production" }
`;
  await applied(scene, literal("hush-1"));
  const plan = await scene.diff(literal("hush-2"), "-o", "json");
  assert.equal(plan.exitCode, 1);
  const done = await applied(scene, literal("hush-2"));
  assert.equal(storedCommand(scene)?.[2], "hush-2");
  const exported = await scene.succeed("export");
  assert.doesNotMatch(plan.output + done + exported, /hush/);
  assert.match(exported, /production/);

  const prefix = "SECRET_DEFAULT_group_CACHE";
  Object.assign(scene.environment, { [`${prefix}_command_2`]: "hush-2", [`${prefix}_env_DB_PASSWORD`]: "hush-2" });
  assert.partialDeepStrictEqual(await scene.diff(exported), { exitCode: 0 });
  for (const text of [literal("(not shown)"), literal("(not shown)").replace("group", "vm")])
    assert.match(await refused(scene, text), /shop.toml:4:1: .*contains "\(not shown\)"/);
});
