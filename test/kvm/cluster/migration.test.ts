/** A busy guest moves with KVM between two hosts whose processors differ. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { waitFor } from "#test/support/wait-for.ts";
import { NARROW_ADDRESS_BITS, NEWER_FEATURES } from "../support/host-machine.ts";
import { useCluster } from "../support/scenario.ts";

const [newer, older] = useCluster();

/**
 * Rewrites 16 MiB of memory and 16 MiB of disk without end. Before it replaces a part, it compares it with the checksum
 * from the round before, so a page or a block that the migration missed is found.
 */
const REWRITE = `
cd /tmp; round=0
while :; do
  for part in $(seq 0 15); do
    if [ $round -gt 0 ]; then
      md5sum -cs sum-$part || echo memory $part >>damage
      dd if=/dev/sda iflag=direct bs=1M skip=$part count=1 | cmp -s part-$part || echo disk $part >>damage
    fi
    yes "$round $part $RANDOM" | dd of=part-$part conv=notrunc iflag=fullblock bs=1M count=1
    md5sum part-$part >sum-$part
    dd if=part-$part of=/dev/sda oflag=direct bs=1M seek=$part
  done
  round=$((round + 1)); echo $round >round.new; mv round.new round
done`;

async function waitForRound(least: number): Promise<void> {
  await waitFor(`round ${least}`, async () => (await readRound()) >= least);
}

async function readRound(): Promise<number> {
  return Number(await newer.exec("busy", "cat /tmp/round"));
}

test("a guest that rewrites its memory and its disk moves to a host with an older processor", async (context) => {
  await newer.blixard("node", "cordon", older.name);
  await newer.createVm("busy", "--disk", "name=data,size=16MiB,persistent");
  await newer.blixard("node", "uncordon", older.name);
  const flags = await newer.exec(
    "busy",
    `cat >/tmp/rewrite <<'END'${REWRITE}\nEND
    echo 0 >/tmp/round; : >/tmp/damage; setsid sh /tmp/rewrite </dev/null >/dev/null 2>&1 &
    grep ^flags /proc/cpuinfo`,
  );
  assert.deepEqual(
    NEWER_FEATURES.filter((feature) => flags.split(" ").includes(feature)),
    [],
  );
  await waitForRound(1);

  await newer.blixard("vm", "migrate", "busy", "--to", older.name, "--wait");
  const { nodeId, accelerator, restarts, migrationPause, machine } = await newer.statusOf("busy");
  assert.deepEqual([nodeId, accelerator, restarts], [older.name, "kvm", 0]);
  assert.equal(machine?.addressBits, NARROW_ADDRESS_BITS);
  assert.ok(migrationPause !== undefined);
  context.diagnostic(`the processor is ${machine?.cpu}; the guest paused for ${migrationPause} of the hosts' time`);
  // The round of the move ends, and the next one checks all that it wrote.
  await waitForRound((await readRound()) + 2);
  assert.equal(await newer.exec("busy", "cat /tmp/damage"), "");
  await assert.rejects(newer.pidOf("busy"));
});
