/** Settings that reach several limits at once must fit into every message and record on their way. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { MAXIMUM_SSH_KEYS, MAXIMUM_USER_DATA_BYTES } from "#model/vm/cloud-init.ts";
import { MAXIMUM_VARIABLES, MAXIMUM_WORDS, MAXIMUM_WORDS_LENGTH } from "#model/vm/vm-field-kinds.ts";
import { MAXIMUM_MOUNTS } from "#model/vm/vm-files.ts";
import { MAXIMUM_PROGRAMS } from "#model/vm/vm-programs.ts";
import { type ApplyScene, createApplyScene } from "#test/support/apply-scene.ts";
import { times } from "#test/support/limits/boundary.ts";
import { mountsOf, PUBLIC_KEY, userDataOf, writeFolder } from "#test/support/limits/checks-of-vms.ts";
import { call, composeOf, fillForm, publishImage, tomlTable, wordsOf } from "#test/support/limits/ways-in.ts";

/** Applies one text, replaces it with the other one, and undoes that. */
async function applyAndUndo(scene: ApplyScene, name: string, first: string, second: string): Promise<void> {
  const path = await scene.write(name, first);
  await scene.succeed("apply", "-f", path);
  await scene.write(name, second);
  const { exitCode, errors } = await scene.run("diff", "-f", path);
  assert.equal(exitCode, 1, errors);
  await scene.succeed("apply", "-f", path);
  await scene.succeed("undo", "--stack", name === "compose.yaml" ? "shop" : name);
  await scene.write(name, first);
  await scene.succeed("diff", "-f", path);
}

const idle = { vm: { stopped: true }, group: { count: 0 }, job: { on_demand: true } };

/** Short names make the longest lists. The settings contain the smallest folders, and list what is in the others. */
const shapes = {
  "a folder with 500 files": [500],
  "a folder with as many files as are listed": [1_250],
  "the most folders that the settings contain": times(MAXIMUM_MOUNTS, () => 72),
  "the most folders that are archives": times(MAXIMUM_MOUNTS, () => 300),
};

for (const [shape, counts] of Object.entries(shapes)) {
  test(`${shape} can be mounted through every way in, and undone`, async (context) => {
    const scene = await createApplyScene(context);
    const sources = counts.map((count) => writeFolder(scene, count));
    const [all, fewer] = [mountsOf(sources), mountsOf(sources.slice(1))];
    for (const kind of Object.keys(idle))
      await scene.succeed(kind, "create", `${kind}-of-options`, "--image", "app", ...wordsOf(all.options));
    const tablesOf = ({ table }: typeof all): string =>
      Object.entries(idle)
        .map(([kind, own]) => tomlTable(kind, { name: kind, image: "app", ...own, ...table }))
        .join("");
    await applyAndUndo(scene, "a.toml", tablesOf(all), tablesOf(fewer));
    await using registry = await publishImage();
    const composed = ({ service }: typeof all) =>
      composeOf(registry.image, { options: {}, table: {}, service: { ...service, scale: 0 } });
    await applyAndUndo(scene, "compose.yaml", composed(all), composed(fewer));
  });
}

test("the API takes the longest list of mounted files that the settings can contain", async (context) => {
  const scene = await createApplyScene(context);
  const inner = times(3_300, (number) => ({ name: number.toString(36), kind: "file", mode: 0o644 }));
  const spec = { image: "app", files: [{ path: "/srv", entries: [{ kind: "folder", mode: 0o755 }, ...inner] }] };
  assert.equal(await call(scene, "VmService/CreateVm", { name: "a", spec }), undefined);
  assert.equal(await call(scene, "GroupService/CreateGroup", { name: "b", spec: { vm: spec } }), undefined);
});

const wordsWith = (letter: string, count: number): readonly string[] =>
  times(count, (number) => `W${number}=`.padEnd(MAXIMUM_WORDS_LENGTH / count, letter));

test("a VM with all programs, words and variables can be applied, changed and undone", async (context) => {
  const scene = await createApplyScene(context);
  function tableWith(letter: string): string {
    const command = wordsWith(letter, MAXIMUM_WORDS);
    const programs = Object.fromEntries(times(MAXIMUM_PROGRAMS, (number) => [`p${number}`, { command }]));
    const environment = wordsWith(letter, MAXIMUM_VARIABLES);
    return tomlTable("vm", { name: "a", image: "app", stopped: true, command, environment, programs });
  }
  await applyAndUndo(scene, "a.toml", tableWith("a"), tableWith("b"));
});

test("the console's form takes the most user data together with the longest keys", async (context) => {
  const scene = await createApplyScene(context);
  const sshKey = times(MAXIMUM_SSH_KEYS, (number) => `${PUBLIC_KEY} ${number}`.padEnd(4_096, "x")).join("\n");
  // JSON needs two bytes for each quote, and six for each control character.
  const userData = userDataOf(MAXIMUM_USER_DATA_BYTES).replaceAll("77", '"\u001B');
  assert.equal(await fillForm(scene, { name: "a", image: "v1", sshKey, userData }), undefined);
});
