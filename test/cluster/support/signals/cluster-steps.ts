/** The last steps break a guest, a node, and then the quorum. */
import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import { writeFile } from "node:fs/promises";
import { join } from "node:path";
import { VmState } from "#gen/api/blixard/v1/vm_pb.ts";
import { connectGuardian } from "#guardian/guardian-client.ts";
import { readGuardianState } from "#guardian/state-file.ts";
import { aRawDisk } from "#test/support/image-files.ts";
import { hasCopy } from "./disk-steps.ts";
import type { SignalScene, SignalStep } from "./signal-scene.ts";

export const clusterSteps: readonly SignalStep[] = [freezeGuest, breakAgent, loseNode, importWithoutNode, loseQuorum];

/** A cut would move the node's VMs, which later steps need. So the test itself ends the lease of one guest. */
async function freezeGuest({ cluster, watch, vmWhen }: SignalScene): Promise<void> {
  const { id, status } = await vmWhen("web", "to run", (vm) => vm.status?.state === VmState.RUNNING);
  const state = await readGuardianState(join(cluster.machineOf(status?.nodeId ?? "").node.dataDirectory, "guardian"));
  const guardian = await connectGuardian({ state: state ?? assert.fail("no guardian"), onExited: () => undefined });
  const { instanceId = "" } = (await guardian.list()).find(({ vmId, exit }) => vmId === id && !exit) ?? {};
  for (const lease of [{ deadlineMs: 0 }, "none", "node"] as const) await guardian.setLease(instanceId, lease);
  guardian.close();
  await watch.expect(["event blixard.vm.frozen", "event blixard.vm.thawed", "span vm.freeze"]);
}

async function breakAgent({ cluster, watch }: SignalScene): Promise<void> {
  const port = "$(grep -lx org.blixard.agent /sys/class/virtio-ports/*/name | cut -d/ -f5)";
  const script = `killall -9 blixard-agent; until head -c 16777216 /dev/zero >/dev/${port}; do sleep 1; done`;
  // The command may lose its agent before it ends.
  await cluster.machine(1).node.cli(["vm", "exec", "db", "--", "sh", "-c", `(sleep 1; ${script}) >/dev/null 2>&1 &`]);
  await watch.expect(["metric blixard.vm.channel.faults"]);
}

async function loseNode(scene: SignalScene): Promise<void> {
  const { cluster, watch } = scene;
  await hasCopy(scene);
  // Only that node prepares guests, which it began after the boot of web.
  await watch.expect(["span vm.prepare"]);
  await cluster.machine(3).crash();
  await watch.expect(["span node.lost", "metric blixard.node.silent"]);
  await watch.expect(["event blixard.vm.takeover", "metric blixard.vm.takeovers"]);
}

/** Another server copies the image, and asks the lost one for some of its chunks. */
async function importWithoutNode({ cluster, watch }: SignalScene): Promise<void> {
  const { node } = cluster.machine(1);
  const disk = join(node.directory, "random.raw");
  await watch.expect(["metric blixard.image.fetch.failures", "span cli.fetch"], async () => {
    await writeFile(disk, aRawDisk(2 ** 20));
    await node.cli(["image", "import", `disk-${randomUUID()}`, "--disk", disk]);
  });
}

/** A write then fails in the store. A VM that is unknown fails in the API, because the node's data is old. */
async function loseQuorum({ cluster, watch }: SignalScene): Promise<void> {
  const { node } = cluster.machine(1);
  await cluster.machine(2).signalMember("SIGSTOP");
  await watch.expect(
    [
      "event blixard.store.leader_changed",
      "metric blixard.store.watch.resumes",
      "attribute db.response.status_code",
      "event rpc.server.call.exception",
    ],
    () => Promise.all([node.cli(["node", "cordon", "node-1"]), node.cli(["vm", "get", "nobody"])]),
  );
  await cluster.machine(2).signalMember("SIGCONT");
  // Only the event of a new leader names one.
  await watch.expect(["attribute blixard.store.leader_id"]);
}
