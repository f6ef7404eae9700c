/** A plan says from where each new port can be reached. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { applied, createApplyScene, vmTable } from "#test/support/apply-scene.ts";

test("a plan names the reach of each port that it opens, and of no other", async (t) => {
  const scene = await createApplyScene(t);
  const fileWith = (address: string): string =>
    `[[network]]\nname = "shop"\n[[service]]\nname = "db"\nnetwork = "shop"\nselect = "app=db"\nport = 5432
publish = "${address}:5432"\n${vmTable("dns", 'publish = ["0.0.0.0:5353:53/udp"]')}`;
  const created = await applied(scene, fileWith("127.0.0.1"));
  assert.match(
    created,
    /service db\n +port 5432\/tcp is open only to programs on the nodes themselves, at 127.0.0.1\n/,
  );
  assert.match(created, /vm dns\n +port 5353\/udp is open to all who reach any node\n/);
  const { output } = await scene.diff(fileWith("0.0.0.0"));
  assert.deepEqual(output.match(/port \d.*/g), ["port 5432/tcp is open to all who reach any node"]);
});
