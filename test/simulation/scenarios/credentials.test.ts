/** What a file takes from `.env` is hidden in the output of every guest that gets it, and no guest restarts for that. */
import assert from "node:assert/strict";
import { GroupService } from "#gen/api/blixard/v1/group_pb.ts";
import { jobKind } from "#kinds/declared/job/job.ts";
import { outputOf, parseFrames } from "#model/log/log-frames.ts";
import { runPrograms } from "../world/run-programs.ts";
import { filesIn, table } from "./apply-steps.ts";
import { type Scene, scenario } from "./scene.ts";

const REFERENCE = "${env:DB_PASSWORD}";
const STARS = "*********";

/** No name and no position says that the argument is a password. */
const fileWith = (argument: string): string =>
  table("job", "migrate", { command_line: `program=finishes ${argument}`, on_demand: true }) +
  table("vm", "db", { command_line: `program=good ${argument}`, restart: "always" }) +
  table("group", "web", { command_line: `program=good ${argument}`, canary: "0s", after: "migrate" });

/** Lets each guest print its argument, and returns what the logs have. */
async function printedArguments({ machines }: Scene): Promise<readonly string[]> {
  const guests = machines.flatMap(({ host }) => [...host.guests.values()].map((guest) => ({ host, guest })));
  const printed = guests.map(async ({ host: { logFiles }, guest: { vmId, request } }) => {
    logFiles.write(vmId, `${request.spec.commandLine}\n`);
    const stored = await logFiles.read(vmId, "serial-0.log", 0, Infinity);
    return (
      String(outputOf(parseFrames(Buffer.from(stored))))
        .trim()
        .split(" ")
        .at(-1) ?? ""
    );
  });
  return Promise.all(printed);
}

scenario(
  "a marked argument stays hidden through a new value, an update, a move and an undo",
  { nodes: 2 },
  async (scene) => {
    runPrograms(scene.cluster);
    await filesIn(scene, undefined, { DB_PASSWORD: "tuliptree" }).apply(fileWith(REFERENCE));
    assert.deepEqual(await printedArguments(scene), [STARS, STARS]);

    const files = filesIn(scene, undefined, { DB_PASSWORD: "rosebushes" });
    const second = await files.ended(await files.begin(fileWith(REFERENCE)));
    await scene.pass();
    assert.deepEqual(await printedArguments(scene), [`${STARS}*`, `${STARS}*`]);

    await files.ended((await files.applies.undoApply({ id: second.id })).apply);
    const spec = { commandLine: "program=good quiet tuliptree" };
    await scene.client(GroupService).updateGroup({ name: "web", spec: { vm: spec } });
    await scene.vms.updateVm({ vm: "db", spec });
    await scene.change("restart", "db");
    await scene.settle(scene.nodes.drainNode({ node: (await scene.machineOf("db")).id }));
    await scene.pass(60_000);
    assert.deepEqual(await printedArguments(scene), [STARS, STARS]);
  },
);

scenario(
  "marks for settings that run already restart nothing, and apply to later guests",
  { nodes: 1 },
  async (scene) => {
    runPrograms(scene.cluster);
    const files = filesIn(scene, undefined, { DB_PASSWORD: "tuliptree" });
    await files.apply(fileWith("tuliptree"));
    const { boots } = scene;
    const { changes } = await files.call("diff", fileWith(REFERENCE));
    assert.deepEqual(
      changes.flatMap(({ fields }) => fields.map(({ name, cost }) => `${name} ${cost}`)),
      Array(3).fill("credentialMarks at-once"),
    );
    await files.apply(fileWith(REFERENCE));
    await scene.pass();
    assert.equal(scene.boots, boots);
    assert.equal(await files.begin(fileWith(REFERENCE)), undefined);
    assert.equal(await files.begin(fileWith("tuliptree")), undefined);

    await scene.change("restart", "db");
    await scene.client(GroupService).restartGroup({ name: "web" });
    await scene.pass(60_000);
    assert.deepEqual(await printedArguments(scene), [STARS, STARS]);
    const { assigned } = scene.cluster.view().object(jobKind, "default", "migrate") ?? assert.fail();
    assert.deepEqual([assigned?.runs.length, assigned?.settings?.vm?.credentialMarks.length], [1, 1]);
  },
);
