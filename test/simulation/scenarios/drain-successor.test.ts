/** A drain meets the only member of a group, and cannot move it while it runs. */
import assert from "node:assert/strict";
import { ProjectService } from "#gen/api/blixard/v1/project_pb.ts";
import { startWeb } from "./release-steps.ts";
import { scenario, type Scene } from "./scene.ts";

async function prepare(scene: Scene) {
  const web = await startWeb(scene, { count: 1, canary: {} });
  const { name, node } = web.member(1);
  scene.quirks.refusedCopies = true;
  const untilEmpty = () => scene.until("an empty node", () => scene.machine(node).host.guests.size === 0);
  return { web, name, node, untilEmpty };
}

scenario("a drain replaces the only member of a group, so that one always serves", { nodes: 2 }, async (scene) => {
  const { web, name, node, untilEmpty } = await prepare(scene);
  await scene.settle(scene.nodes.drainNode({ node }));
  await untilEmpty();
  await web.untilOnly(1);
  assert.deepEqual([web.fewestServing, web.mostMembers], [1, 2]);
  assert.notEqual(web.member(1).name, name);
});

scenario(
  "a drain restarts the only member after all if it gets no successor, whatever the clocks say",
  { nodes: 2 },
  async (scene) => {
    const { web, name, node, untilEmpty } = await prepare(scene);
    await scene.settle(scene.client(ProjectService).updateProject({ name: "default", spec: { maxVms: 1 } }));
    await scene.settle(scene.nodes.drainNode({ node }));
    for (const machine of scene.machines) machine.stepClock(3_600_000);
    await scene.pass(290_000);
    assert.equal(web.fewestServing, 1);
    await untilEmpty();
    await web.untilOnly(1);
    assert.equal(web.member(1).name, name);
  },
);
