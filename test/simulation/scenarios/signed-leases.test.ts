/** The packets of leases count only with a signature, as soon as the guardians can sign. */
import assert from "node:assert/strict";
import { loseQuorum } from "../world/cluster.ts";
import type { SimulatedMachine } from "../world/machine.ts";
import { type Scene, scenario } from "./scene.ts";

const LONGER_THAN_A_LEASE_MS = 20_000;

/** Sends an unsigned question in the name of this node to the others, and returns those that answer. */
function askUnsigned(scene: Scene, { id }: SimulatedMachine): readonly string[] {
  const others = scene.machines.filter((each) => each.id !== id);
  return others.filter(({ host }) => host.answerGuardian(`lease? ${id} nonce`) !== undefined).map((each) => each.id);
}

/** Creates an exclusive VM on this machine, and returns its guest. */
async function createLock(scene: Scene, home: SimulatedMachine) {
  const others = scene.machines.filter((each) => each !== home);
  for (const { id } of others) await scene.nodes.cordonNode({ node: id });
  const { vm } = await scene.vms.createVm({ name: `lock-${home.id}`, spec: { image: "small" } });
  const guest = await scene.until("its guest", () => home.host.guests.get(vm?.id ?? ""));
  for (const { id } of others) await scene.nodes.uncordonNode({ node: id });
  return guest;
}

scenario(
  "unsigned questions in the name of a dead node do not keep its guest from starting elsewhere",
  async (scene) => {
    const { id } = await scene.createVm("lock");
    const home = await scene.machineOf("lock");
    // Its kernel still answers, so no verdict makes the witnesses refuse its name.
    home.killDaemon();
    home.host.losePower();
    await scene.until(
      "the end of its lease",
      () => (assert.deepEqual(askUnsigned(scene, home), []), scene.cluster.view().node(home.id)?.guestLease?.hasEnded),
      { limitMs: LONGER_THAN_A_LEASE_MS },
    );
    await scene.until("its next guest", () => scene.machines.some(({ host }) => host.guests.has(id)));
  },
);

scenario(
  "a guardian of 0.2.0 keeps its lease and grants others, and only its own packets are unsigned",
  async (scene) => {
    const [old, second, third] = [scene.machine("node-1"), scene.machine("node-2"), scene.machine("node-3")];
    old.host.loseGuardian({ cannotSign: true });
    const guests = [await createLock(scene, old), await createLock(scene, second)];
    await scene.pass(3000);
    assert.deepEqual([askUnsigned(scene, old), askUnsigned(scene, second)], [[second.id, third.id], [old.id]]);
    const heal = loseQuorum(scene.cluster);
    await scene.pass(LONGER_THAN_A_LEASE_MS);
    assert.deepEqual(
      guests.map(({ freeze }) => freeze),
      [undefined, undefined],
    );
    heal();

    old.host.loseGuardian();
    await scene.pass(10_000);
    assert.deepEqual(
      scene.machines.flatMap((machine) => askUnsigned(scene, machine)),
      [],
    );
  },
);

scenario(
  "a node that joins while a server has no daemon keeps its guests without the store",
  { nodes: 4, servers: 3, started: 3 },
  async (scene) => {
    const joining = scene.machine("node-4");
    scene.machine("node-3").killDaemon();
    joining.start();
    await scene.until("its registration", () => scene.cluster.view().node(joining.id)?.alive);
    const guest = await createLock(scene, joining);
    loseQuorum(scene.cluster);
    await scene.pass(LONGER_THAN_A_LEASE_MS);
    assert.equal(guest.freeze, undefined);
  },
);
