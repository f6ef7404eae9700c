/** A job runs once, wherever its VM goes afterwards. */
import assert from "node:assert/strict";
import { RestartPolicy } from "#gen/api/blixard/v1/vm_pb.ts";
import type { SimulatedMachine } from "../world/machine.ts";
import { scenario } from "./scene.ts";

const ends = [
  { cause: "completed", state: "stopped", reason: "program_completed" },
  { cause: "program_failed", state: "failed", reason: "program_failed" },
] as const;

for (const { cause, state, reason } of ends) {
  scenario(
    `neither a drain nor a lost node runs a job again that is ${state}, but a start does`,
    { nodes: 4, servers: 1 },
    async (scene) => {
      const drain = ({ id }: SimulatedMachine) => scene.nodes.drainNode({ node: id });
      const lose = async (machine: SimulatedMachine) => machine.powerOff();
      await drain(scene.machine("node-1"));
      await scene.createVm("job", { restartPolicy: RestartPolicy.NEVER });
      await scene.settle(scene.endGuest("job", cause));

      for (const leave of [drain, lose]) {
        const left = await scene.machineOf("job");
        await leave(left);
        await scene.pass(60_000);
        assert.notEqual((await scene.vm("job")).nodeId, left.id);
        await scene.expectVm("job", { state, reason });
      }

      await scene.change("start", "job");
      await scene.expectVm("job", { state: "running" });
    },
  );
}
