/** Jobs with real guests. `test/simulation/scenarios/jobs.test.ts` has schedules and faults. */
import assert from "node:assert/strict";
import { writeFile } from "node:fs/promises";
import { join } from "node:path";
import { test } from "node:test";
import { hasRoot } from "#test/support/capability.ts";
import { writeContainerImage } from "#test/support/container-image.ts";
import { TestNode } from "#test/support/test-node.ts";
import { waitFor } from "#test/support/wait-for.ts";

const FILE = `[[job]]
name = "count"
image = "app"
entrypoint = ["/bin/sh"]
command = ["-c", "seq 1001 1500; printf 'the last words'"]
`;

test("a job runs once, and keeps its exit code and its whole log after its VM is gone", async (context) => {
  if (!hasRoot(context)) return;
  await using node = await TestNode.start();
  async function blixard(line: string, ...more: string[]): Promise<string> {
    const { exitCode, stdout, stderr } = await node.cli([...line.split(" "), ...more]);
    assert.equal(exitCode, 0, stderr);
    return stdout;
  }
  await writeContainerImage(node.directory);
  await blixard("image import app", join(node.directory, "layers"));
  const file = join(node.directory, "job.toml");
  await writeFile(file, FILE);
  await blixard("apply --wait -f", file);
  assert.match(await blixard("job trace count"), /job\.run/);
  assert.match(await blixard("job wait count"), /run 1 of job count succeeded/);
  await blixard("diff -f", file);
  await blixard("apply -f", file);

  await blixard("job update count -- -c", "echo no such table >&2; exit 42");
  const failed = await node.cli(["job", "run", "count", "--wait"]);
  assert.equal(failed.exitCode, 42, failed.stderr);
  assert.match(failed.stderr, /no such table.*run 2 of job count failed: exit code 42/s);
  assert.match(await blixard("job history count"), /^2 +failed +42 .*\n1 +succeeded +0 /m);
  assert.match(await blixard("job get count"), /Warning.*Run 2 failed/);

  await waitFor("the end of the VMs", async () => (await blixard("vm list -q")) === "");
  const log = await blixard("logs job/count --run 1 --since 1h");
  assert.equal(log.match(/ 1\d{3}$/gm)?.length, 500, log);
  assert.match(log, / the last words$/m);
});
