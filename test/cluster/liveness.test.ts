/** The liveness check of a real guest. `test/simulation/scenarios/liveness.test.ts` has its times, and groups. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { hypervisorsOf } from "#test/cluster/support/hypervisors.ts";
import { importDemoImage } from "#test/support/demo-image.ts";
import { TestNode } from "#test/support/test-node.ts";
import { waitFor } from "#test/support/wait-for.ts";

interface Status {
  readonly restarts?: number;
  readonly liveness?: { readonly state: string; readonly message?: string };
  readonly lastExit?: { readonly cause: string; readonly detail: string };
}

test("a program or a kernel that hangs is restarted, but a guest that the host has stopped is not", async () => {
  await using node = await TestNode.start();
  await importDemoImage(node);
  const blixard = (line: string, ...more: string[]) =>
    node.json<{ vm: { id: string; status: Status } }>([...line.split(" "), ...more]);
  async function inGuest(script: string): Promise<void> {
    const { exitCode, stderr } = await node.cli(["vm", "exec", "web", "--", "sh", "-c", script]);
    assert.equal(exitCode, 0, stderr);
  }
  async function until(state: string, restarts: number): Promise<Status> {
    const look = async () => {
      const { status } = (await blixard("vm get web")).vm;
      return status.liveness?.state === state && (status.restarts ?? 0) === restarts && status;
    };
    return waitFor(`a check that is ${state} after ${restarts} restarts`, look);
  }

  await blixard("vm create web --image demo --network user --live-port 80 --live-path / --live-timeout 9s --wait");
  await until("passing", 0);
  const hypervisors = await hypervisorsOf((await blixard("vm get web")).vm.id);
  assert.notEqual(hypervisors.length, 0);
  for (const pid of hypervisors) process.kill(pid, "SIGSTOP");
  await until("excused", 0);
  for (const pid of hypervisors) process.kill(pid, "SIGCONT");
  await until("passing", 0);

  await inGuest("killall -STOP httpd");
  const detail = "port 80 does not answer; the check has failed for 9s";
  assert.partialDeepStrictEqual((await until("passing", 1)).lastExit, { cause: "liveness_failed", detail });
  await blixard("vm delete web --force --wait");

  await blixard(
    "vm create web --image demo --network none --live-timeout 9s --wait --live-command",
    "[ ! -e /tmp/ill ]",
  );
  await until("passing", 0);
  await inGuest("touch /tmp/ill");
  assert.match((await until("passing", 1)).lastExit?.detail ?? "", /the command ends with exit code 1/);
  // The command returns only when its guest has been ended.
  await node.cli(["vm", "exec", "web", "--", "halt", "-f"]);
  assert.match((await until("passing", 2)).lastExit?.detail ?? "", /the command does not end/);
});
