/** Volumes in a real guest, on the machine that guests have with KVM. `test/cluster/volumes.test.ts` has the rest of their life. */
import assert from "node:assert/strict";
import { readFile } from "node:fs/promises";
import { join } from "node:path";
import { test } from "node:test";
import { hasRoot } from "#test/support/capability.ts";
import { writeContainerImage } from "#test/support/container-image.ts";
import { TestNode } from "#test/support/test-node.ts";

test("a container gets its volumes as the image's folders or as its own, also while it runs", async (context) => {
  if (!hasRoot(context)) return;
  await using node = await TestNode.start();
  const cli = (line: string, ...more: readonly string[]) => node.cli([...line.split(" "), ...more]);
  async function run(line: string, ...more: readonly string[]): Promise<string> {
    const { exitCode, stdout, stderr } = await cli(line, ...more);
    assert.equal(exitCode, 0, `${line}: ${stderr}\n${(await cli("vm logs app")).stdout}`);
    return stdout;
  }
  await writeContainerImage(node.directory, ["-c", "trap exit QUIT; tail -f /dev/null & wait"]);
  await run("image import app", join(node.directory, "layers"));
  for (const name of ["data", "logs", "outer"]) await run(`volume create ${name} --size 64MiB`);

  // Without KVM, a microvm needs the frequency, which the node may not be allowed to read.
  const megahertz = Number(/^cpu MHz\s*: (.*)$/m.exec(await readFile("/proc/cpuinfo", "utf8"))?.[1] ?? 2000);
  const microvm = `--machine microvm --cmdline tsc_early_khz=${Math.round(megahertz * 1000)}`;
  const disks = "--volume data:/srv/data --disk name=own,size=64MiB,path=/tmp";
  await run(`vm create app --image app --memory 128MiB --ready-command true --wait ${microvm} ${disks}`);
  await run("volume attach logs:/srv/data/logs app --wait");
  const found = await run(
    "vm exec app -- sh -c",
    "for f in /tmp /srv/data /srv/data/logs; do echo $(stat -c %u:%a $f) $(ls -A $f); done",
  );
  assert.equal(found, "0:1777\n1000:755 logs\n1000:755\n");
  assert.match((await cli("volume attach outer:/srv app --wait")).stderr, /would hide data at \/srv\/data/);
});
