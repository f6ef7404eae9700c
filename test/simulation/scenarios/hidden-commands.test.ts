/** The control loops write texts for all roles, so none quotes a command. Guests get the real commands all the same. */
import assert from "node:assert/strict";
import { inspect } from "node:util";
import { ExplainService } from "#gen/api/blixard/v1/explain_pb.ts";
import { GroupService } from "#gen/api/blixard/v1/group_pb.ts";
import { ProblemService } from "#gen/api/blixard/v1/problem_pb.ts";
import { runPrograms } from "../world/run-programs.ts";
import { filesIn, table } from "./apply-steps.ts";
import { scenario } from "./scene.ts";

const textOf = (value: unknown): string =>
  inspect(value, { depth: null, maxArrayLength: null, maxStringLength: null, breakLength: Infinity });

const fileOf = (program: string): string => {
  const settings = {
    command_line: `program=${program} marked \${env:WORD}`,
    ready_command: "marked --password hush-Pw1",
  };
  return table("group", "web", { ...settings, canary: "0s" }) + table("vm", "db", settings);
};

scenario(
  "a failed apply quotes no command, and members hide what came from a reference",
  { nodes: 1 },
  async (scene) => {
    runPrograms(scene.cluster);
    const { apply, begin, ended } = filesIn(scene, undefined, { WORD: "hush-word" });
    await apply(fileOf("good"));
    const { result, failure, notes } = await ended(await begin(fileOf("crashes")));
    assert.equal(result, "went back");

    const { problems } = await scene.client(ProblemService).listProblems({ withEnded: true, withConsequences: true });
    assert.notEqual(problems.length, 0);
    const { assigned } = await scene.client(GroupService).getGroup({ name: "web" });
    const releases = assigned?.versions.map(({ release }) => release);
    const explained = await scene.client(ExplainService).explainVm({ vm: "db" });
    const { logs, spans } = scene.telemetry;
    for (const text of [failure, notes, ...problems, releases, explained, ...logs, ...spans].map(textOf))
      assert.doesNotMatch(text, /marked|hush/);

    const { vms } = await scene.vms.listVms({});
    const shown = ["(not shown)", "marked --password (not shown)"];
    assert.deepEqual(
      vms.map(({ spec }) => [spec?.commandLine, spec?.readyCommand]),
      [shown, shown],
    );
    const guests = scene.machines.flatMap(({ host }) => [...host.guests.values()]);
    const real = ["program=good marked hush-word", "marked --password hush-Pw1"];
    assert.deepEqual(
      guests.map(({ request: { spec } }) => [spec.commandLine, spec.readyCommand]),
      [real, real],
    );
  },
);
