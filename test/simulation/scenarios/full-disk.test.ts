/** A guest is halted while its host's disk is full. Its status says so for exactly that long. */
import { scenario, WITH_DISK } from "./scene.ts";

for (const [isRepaired, expected] of [
  [true, { state: "running" }],
  [false, { state: "paused", reason: "disk_full" }],
] as const) {
  scenario(
    `a new daemon finds a guest that was halted by a full disk ${expected.state}`,
    { nodes: 1 },
    async (scene) => {
      await scene.createVm("db", WITH_DISK);
      const machine = scene.machine("node-1");
      const [guest] = machine.host.guests.values();
      guest?.failDisk({ reason: "disk_full", disk: "own", message: "no space" });
      await scene.pass();
      machine.killDaemon();
      if (isRepaired) guest?.repairDisk();
      machine.start();
      await scene.pass();
      await scene.expectVm("db", expected);
    },
  );
}
