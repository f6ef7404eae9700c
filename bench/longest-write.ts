/** Measures the longest write of a demo guest, from inside. */
import assert from "node:assert/strict";
import type { ClusterMachine } from "../test/cluster/support/test-cluster.ts";

/** A device syncs when it is closed. The file has the longest time between two writes, in 10 ms. */
const writeLoop = (device: string): string => `now() { read up _ </proc/uptime; now=\${up%.*}\${up#*.}; }
now; last=$now; longest=0
while [ ! -e /tmp/stop ]; do
  echo $last >${device}; now
  [ $((now - last)) -le $longest ] || longest=$((now - last))
  usleep 50000; now; last=$now
done; echo $longest >/tmp/longest`;

export async function runInGuest({ node }: ClusterMachine, vm: string, script: string): Promise<string> {
  const { exitCode, stdout, stderr } = await node.cli(["vm", "exec", vm, "--", "sh", "-c", script]);
  assert.equal(exitCode, 0, stderr);
  return stdout;
}

export async function longestWriteMs(
  caller: ClusterMachine,
  { vm, device }: { readonly vm: string; readonly device: string },
  meanwhile: () => Promise<unknown>,
): Promise<number> {
  await runInGuest(caller, vm, `rm -f /tmp/stop /tmp/longest; setsid sh -c '${writeLoop(device)}' >/dev/null 2>&1 &`);
  await meanwhile();
  const read = "touch /tmp/stop; until [ -s /tmp/longest ]; do sleep 1; done; cat /tmp/longest";
  return 10 * Number(await runInGuest(caller, vm, read));
}
