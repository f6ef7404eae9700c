/** Volumes in real guests, on both machines. `test/simulation/volumes.test.ts` has several nodes and faults. */
import assert from "node:assert/strict";
import { readFile } from "node:fs/promises";
import { join } from "node:path";
import { test } from "node:test";
import { hasCapability } from "#test/support/capability.ts";
import { writeContainerImage } from "#test/support/container-image.ts";
import { imageTools } from "#test/support/image-files.ts";
import { TestNode } from "#test/support/test-node.ts";
import { waitFor } from "#test/support/wait-for.ts";

test("a container gets its volumes empty and as its own, also while it runs, and the next VM finds the data", async (context) => {
  if (!hasCapability(context, "root", imageTools.isRoot)) return;
  await using node = await TestNode.start();
  const cli = (line: string, ...more: readonly string[]) => node.cli([...line.split(" "), ...more]);
  async function run(line: string, ...more: readonly string[]): Promise<string> {
    const { exitCode, stdout, stderr } = await cli(line, ...more);
    assert.equal(exitCode, 0, `${line}: ${stderr}\n${(await cli("vm logs app")).stdout}`);
    return stdout;
  }
  const inGuest = (script: string, user = "web") => run(`vm exec app --user ${user} -- sh -c`, script);
  const create = (more: string) => run(`vm create app --image app --memory 128MiB --ready-command true --wait ${more}`);
  await writeContainerImage(node.directory, ["-c", "trap exit QUIT; while :; do sleep 1; done"]);
  await run("image import app", join(node.directory, "layers"));
  for (const name of ["data", "logs", "raw"]) await run(`volume create ${name} --size 32MiB`);

  // Without KVM, a microvm needs the frequency, which the node may not be allowed to read.
  const megahertz = Number(/^cpu MHz\s*: (.*)$/m.exec(await readFile("/proc/cpuinfo", "utf8"))?.[1]);
  const microvm = `--machine microvm --cmdline tsc_early_khz=${Math.round(megahertz * 1000)}`;
  await create(`${microvm} --volume data:/srv/data --disk name=own,size=16MiB,path=/scratch`);
  await run("volume attach logs:/srv/data/logs app --wait");
  await run("volume attach raw app --wait");
  const found = await inGuest("for f in /scratch /srv/data /srv/data/logs; do echo $(stat -c %u $f) $(ls -A $f); done");
  assert.equal(found, "1000\n1000 logs\n1000\n");
  await inGuest("echo precious >/srv/data/logs/file");
  await inGuest("echo foreign | dd of=/dev/disk/by-id/scsi-0QEMU_QEMU_HARDDISK_raw bs=4k seek=99 conv=fsync", "root");

  await node.endDaemon("SIGKILL");
  await node.startDaemon();
  await run("volume update logs --size 256MiB");
  const blocks = async (): Promise<number> => Number(await inGuest("stat -f -c %b /srv/data/logs"));
  await waitFor("the file system to grow", async () => (await blocks()) > 50_000);
  await run("volume detach raw --wait");
  await run("vm suspend app --wait");
  await run("vm resume app --wait");
  assert.equal(await inGuest("echo 3 >/proc/sys/vm/drop_caches; cat /srv/data/logs/file", "root"), "precious\n");
  const busy = await cli("volume detach data --wait");
  assert.match(busy.stderr, /cannot be detached: a program in the guest uses \/srv\/data/);
  await run("vm delete app --wait --purge");

  await create("--machine q35 --volume logs:/logs");
  assert.equal(await inGuest("cat /logs/file"), "precious\n");
  const foreign = await cli("volume attach raw:/raw app --wait");
  assert.match(foreign.stderr, /not an ext4 file system, so it is neither formatted nor mounted/);
  await run("volume detach raw --wait");
  await run("volume attach raw app --wait");
  const disk = "dd if=/dev/disk/by-id/scsi-0QEMU_QEMU_HARDDISK_raw bs=4k skip=99 count=1 2>/dev/null | head -n 1";
  assert.equal(await inGuest(disk, "root"), "foreign\n");
});
