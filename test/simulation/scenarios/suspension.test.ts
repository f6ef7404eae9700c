/** A suspended VM continues or boots as its user has asked, also if its node sees only the last request. */
import assert from "node:assert/strict";
import { scenario, WITH_DISK } from "./scene.ts";

const STORIES = [
  { missed: ["restart", "start"], boots: 1 },
  { missed: ["restart", "stop", "start"], boots: 1 },
  { missed: ["start", "stop", "start"], boots: 0 },
] as const;

for (const { missed, boots } of STORIES) {
  const result = boots === 0 ? "continues" : "boots";
  scenario(
    `a suspended VM ${result} if its node misses ${missed.join(", ")}`,
    { nodes: 2, servers: 1 },
    async (scene) => {
      await scene.nodes.cordonNode({ node: "node-1" });
      await scene.createVm("db", WITH_DISK);
      await scene.change("restart", "db");
      await scene.change("suspend", "db");
      const machine = await scene.machineOf("db");
      await machine.stopDaemon();
      for (const verb of missed) await scene.vms[`${verb}Vm`]({ vm: "db" });
      await scene.pass(1000);
      const before = scene.boots;
      machine.start();
      await scene.pass();
      await scene.expectVm("db", { state: "running" });
      assert.equal(scene.boots - before, boots);
    },
  );
}
