import assert from "node:assert/strict";
import { test } from "node:test";
import fc from "fast-check";
import { joinVm } from "#model/cluster/join-vm.ts";
import { newIntent, parseNewVmSpec } from "#model/image/vm-from-image.ts";
import { isServing, isStaying, isWrittenOff, type Member } from "../judge/members.ts";
import { type MemberGoal, planMembers } from "./plan-members.ts";

const [GOOD, FAILED, NEW] = [1, 2, 3];
const request = { project: "default", name: "web", operationId: "1", timeMs: 0, trace: undefined, caller: "" };
const spec = parseNewVmSpec({ spec: { image: "web" } }, undefined);
const vm = joinVm(newIntent("1", { ...request, spec, desiredState: "running" }, undefined), undefined, undefined);

function memberOf(version: number, phase: Member["phase"] = "serving", phaseMs = 60_000): Member {
  const status = { ...vm.status, state: phase === "lost" ? "lost" : "running", reason: "replaced" } as const;
  return { vm: { ...vm, status }, version, phase, phaseMs, problem: "", waitedMs: 0, quietMs: 0, hasServed: false };
}

const phases = fc.oneof(
  fc.constant("serving"),
  fc.constantFrom("unplaced", "starting", "unhealthy", "down", "interrupted", "lost", "leaving"),
);
const anyMember = fc.tuple(fc.constantFrom(GOOD, FAILED, NEW), phases, fc.constantFrom(0, 60_000));
const anyMembers = fc.array(
  anyMember.map((parts) => memberOf(...parts)),
  { maxLength: 8 },
);
const anyGoal: fc.Arbitrary<MemberGoal> = fc.record({
  count: fc.nat(5),
  surge: fc.nat(3),
  base: fc.constant(GOOD),
  release: fc.option(fc.record({ version: fc.constant(NEW), isCanary: fc.boolean() }), { nil: undefined }),
});

test("no plan stops a needed member, adds a second canary, repeats a failed version, or exceeds the surge", () => {
  fc.assert(
    fc.property(anyGoal, anyMembers, (goal, members) => {
      const { count, surge, release } = goal;
      const { create, remove } = planMembers(goal, members);
      const left = members.filter((member) => isServing(member) && !remove.includes(member));
      if (remove.some(isServing)) assert.ok(left.length >= (surge === 0 ? count - 1 : count));
      assert.ok(!create.includes(FAILED));
      const added = create.filter((version) => version === NEW).length;
      if (added === 0) return;
      assert.ok(members.filter((member) => !isWrittenOff(member)).length + added <= count + surge);
      const present = members.filter((member) => member.version === NEW && isStaying(member)).length;
      if (release?.isCanary !== false) assert.equal(present + added, release === undefined ? 0 : 1);
    }),
  );
});

test("from any members, a group arrives at its goal, also if lost ones never return", () => {
  fc.assert(
    fc.property(anyGoal, anyMembers, (goal, first) => {
      fc.pre(goal.release?.isCanary !== true);
      let members = first;
      for (let round = 0; round < 20; round++) {
        const { create, remove } = planMembers(goal, members);
        const kept = members.filter((member) => isStaying(member) && !remove.includes(member));
        members = [
          ...kept.map(({ version, phase }) => memberOf(version, phase === "lost" ? "lost" : "serving")),
          ...create.map((version) => memberOf(version, "starting")),
        ];
      }
      const wanted = `${goal.release?.version ?? GOOD} serving`;
      assert.deepEqual(
        members.map(({ version, phase }) => `${version} ${phase}`),
        Array.from({ length: goal.count }, () => wanted),
      );
    }),
  );
});
