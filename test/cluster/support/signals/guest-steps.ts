/** What guests and their programs cause. */
import assert from "node:assert/strict";
import { mkdir, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { writeContainerImage } from "#test/support/container-image.ts";
import type { SignalScene, SignalStep } from "./signal-scene.ts";
import { APPLICATION_SCOPE } from "./signal-watch.ts";

export const guestSteps: readonly SignalStep[] = [
  scheduleJob,
  runContainers,
  releaseGroup,
  measureGuests,
  sendFromApplication,
  outliveLifetime,
  scaleGroup,
  failLiveness,
  awaitJob,
];

async function runContainers({ cluster, watch, blixard }: SignalScene): Promise<void> {
  const { directory } = cluster.machine(1).node;
  await writeContainerImage(directory);
  await blixard("image import app", join(directory, "layers"));
  const options = "--image app --memory 128MiB --restart never --constraint machine=node-1";
  for (const [name, script] of Object.entries({ exits: "exit 3", killed: "ulimit -s 256; f() { f; }; f" })) {
    await blixard(`vm create ${name} ${options} --entrypoint sh --entrypoint=-c --entrypoint`, script);
  }
  await watch.expect(["attribute blixard.vm.exit_code", "attribute blixard.vm.exit_signal"]);
  await blixard("vm update exits --env VERSION=2");
  await blixard("vm restart exits");
  await watch.expect(["event blixard.vm.release_failed"]);
}

async function releaseGroup({ watch, blixard }: SignalScene): Promise<void> {
  const options = "--image app --memory 128MiB --constraint machine=node-1 --canary 1s --stop-timeout 1s";
  await blixard(`group create front ${options} --wait --entrypoint sh --entrypoint=-c --entrypoint`, "sleep 3600");
  await blixard("group update front --env VERSION=2 --wait");
  await watch.expect([
    "span release.verdict",
    "event blixard.group.release.ended",
    "metric blixard.group.member.serving",
  ]);
  await blixard("group delete front");
}

async function measureGuests({ cluster, watch, inDb }: SignalScene): Promise<void> {
  await inDb("mke2fs /dev/sda && mkdir /data && mount /dev/sda /data");
  // Not every host has cgroup v2. So the node of db gets the two files that it reads there.
  const machine = cluster.machine(2);
  const [pid = assert.fail("db has a hypervisor")] = await machine.hypervisorPids();
  const groups = join(machine.node.directory, "groups");
  await mkdir(join(groups, "blixard-guests", "db"), { recursive: true });
  await writeFile(join(groups, "blixard-guests", "db", "cpu.stat"), "throttled_usec 1000\n");
  await writeFile(join(groups, "membership"), "0::/blixard-guests/db\n");
  const mounts = { "/sys/fs/cgroup": groups, [`/proc/${pid}/cgroup`]: join(groups, "membership") };
  for (const [path, source] of Object.entries(mounts)) await cluster.network.run(2, "mount", "--bind", source, path);
  await watch.expect([
    "metric blixard.vm.cpu.throttled_time",
    "metric blixard.vm.filesystem.usage",
    "metric blixard.vm.load",
    "metric system.memory.linux.available",
    "metric system.filesystem.limit",
    "metric blixard.telemetry.forwarded",
  ]);
  for (const path of Object.keys(mounts)) await cluster.network.run(2, "umount", "--lazy", path);
}

/** It sends a span in which its guest was paused, a span from the future, a malformed attribute, and invalid JSON. */
async function sendFromApplication({ watch, blixard, inDb }: SignalScene): Promise<void> {
  const guestTime = async () => BigInt(await inDb("date +%s")) * 1_000_000_000n;
  const post = (body: string) =>
    inDb(
      'wget -qO- --header Content-Type:application/json --post-data "$0" http://localhost:4318/v1/traces || true',
      body,
    );
  const spanOf = (digit: string, startNano: bigint, endNano: bigint) => ({
    name: "job",
    kind: 1,
    traceId: digit.repeat(32),
    spanId: digit.repeat(16),
    startTimeUnixNano: String(startNano),
    endTimeUnixNano: String(endNano),
  });
  const scope = { name: APPLICATION_SCOPE, attributes: [{ key: "level", value: { intValue: "high" } }] };
  const signals = [
    "span vm.interruption",
    "metric blixard.vm.telemetry.accepted",
    "metric blixard.vm.telemetry.dropped",
    "metric blixard.vm.telemetry.refused",
    "metric blixard.vm.telemetry.attributes.removed",
  ];
  const startNano = await guestTime();
  for (const verb of ["pause", "resume"]) await blixard(`vm ${verb} db --wait`);
  await watch.expect(["span vm.drain"]);
  await watch.expect(signals, async () => {
    const spans = [spanOf("1", startNano, await guestTime()), spanOf("2", 2n * startNano, 2n * startNano)];
    await post(JSON.stringify({ resourceSpans: [{ scopeSpans: [{ scope, spans }] }] }));
    await post("{");
  });
}

async function outliveLifetime({ watch, blixard }: SignalScene): Promise<void> {
  await blixard("vm create brief --image demo --stopped --lifetime 1s");
  await watch.expect(["event blixard.vm.expired"]);
}

async function failLiveness({ watch, blixard }: SignalScene): Promise<void> {
  // The command succeeds only once.
  const options = "--image demo --memory 128MiB --restart never --constraint machine=node-1 --live-timeout 9s";
  await blixard(`vm create hangs ${options} --live-command`, "mkdir /tmp/once");
  await watch.expect(["span vm.end_hung"]);
}

/** Its first run begins up to a minute later, so a later step expects its signals. */
async function scheduleJob({ blixard }: SignalScene): Promise<void> {
  await blixard("job create report --image demo --constraint machine=none --time-limit 1s --schedule", "@every 1m");
}

async function awaitJob({ watch, blixard }: SignalScene): Promise<void> {
  await watch.expect(["span job.schedule", "span job.run", "metric blixard.job.failed"]);
  await blixard("job delete report");
}

async function scaleGroup({ watch, blixard }: SignalScene): Promise<void> {
  const options = "--image app --memory 128MiB --max 2 --cpu-target 1 --constraint machine=node-1";
  await blixard(`group create busy ${options} --entrypoint sh --entrypoint=-c --entrypoint`, "while :; do :; done");
  await watch.expect(["event blixard.group.scaled", "span group.adjust", "metric blixard.group.demand"]);
  await blixard("group delete busy");
}
