/** In a real guest, disks keep what the container image says about their folders, and hide nothing that is in use. */
import assert from "node:assert/strict";
import { readFile, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { test } from "node:test";
import { findTool } from "#process/find-tool.ts";
import { hasRoot } from "#test/support/capability.ts";
import { imageTools } from "#test/support/image-files.ts";
import { archiveOfLayers, type LayerEntry, tarOf } from "#test/support/layer-image.ts";
import { TestNode } from "#test/support/test-node.ts";
import { DEADLINE_MS, waitFor } from "#test/support/wait-for.ts";

const folder = (name: string, mode = 0o755, uid = "0", gid = uid): LayerEntry => ({
  name,
  type: "5",
  mode,
  pax: { uid, gid },
});
const link = (name: string, linkName: string): LayerEntry => ({ name, type: "2", linkName });

const FILES: readonly LayerEntry[] = [
  { name: "etc/group", content: "web:x:1001:\nssl:x:77:web\n" },
  { name: "etc/hosts", content: "192.0.2.1 partner" },
  { name: "etc/hostname", content: "builder\n" },
  folder("tmp", 0o1777),
  folder("run", 0o775, "0", "77"),
  { ...folder("data", 0o2750), pax: { uid: "1000", gid: "77", "SCHILY.xattr.user.note": "mark-of-folder" } },
  {
    name: "data/.seed",
    content: "seed\n",
    mode: 0o600,
    pax: { uid: "1000", "SCHILY.xattr.user.note": "mark-of-file" },
  },
  folder("data/logs", 0o770, "5", "6"),
  { name: "data/logs/first", content: "first\n" },
  { name: "large/file", content: Buffer.alloc(70 * 2 ** 20, 1) },
  link("a", "/data/../data"),
  link("var/run", "../run"),
  link("dangling", "opt/missing"),
];
const WEB = "web:x:1000:1001::/home/web:/bin/sh";
const PROGRAM =
  'echo "$(id -G) $HOME ${TERM-none} $(umask)" >/dev/shm/program; trap exit TERM; tail -f /dev/null & wait';

async function setUp(node: TestNode, passwd: string, environment: readonly string[] = []) {
  const cli = (line: string, ...more: readonly string[]) =>
    node.cli([...line.split(" "), ...more], { timeoutMs: DEADLINE_MS });
  async function run(line: string, ...more: readonly string[]): Promise<string> {
    const { exitCode, stdout, stderr } = await cli(line, ...more);
    if (exitCode !== 0) assert.fail(`${line} ${more.join(" ")}: ${stderr}\n${(await cli("vm logs app")).stdout}`);
    return stdout.trim();
  }
  const shell = { name: "bin/sh", mode: 0o755, content: await readFile(findTool("busybox", imageTools.tools)) };
  const config = { User: "web", Env: environment, Cmd: ["sh", "-c", PROGRAM] };
  const archive = join(node.directory, "app.tar");
  const layer = tarOf([shell, { name: "etc/passwd", content: passwd }, ...FILES]);
  await writeFile(archive, archiveOfLayers([layer], { fields: { config } }));
  await run("image import app", archive);
  for (const name of ["data", "logs", "more"]) await run(`volume create ${name} --size 64MiB`);
  return {
    run,
    create: (options: string) =>
      run(`vm create app --image app ${options} --wait --ready-command`, "[ -s /dev/shm/program ]"),
    inGuest: (script: string) => run("vm exec app --user root -- sh -ec", script),
    refuse: async (line: string, reason: RegExp) => assert.match((await cli(line)).stderr, reason),
  };
}

test("a container has the image's owners, files, groups and variables, also on new disks", async (context) => {
  if (!hasRoot(context)) return;
  await using node = await TestNode.start();
  // The image lacks root and localhost, and its lists of users and hosts end without a line break.
  const { run, create, inGuest, refuse } = await setUp(node, WEB, ["HOME=/data"]);
  const disks = "--volume data:/data --volume logs:/a/logs --disk name=tmp,size=64MiB,path=/tmp";
  await create(`${disks} --root ephemeral --network user`);
  const facts = `cat /dev/shm/program /etc/hostname; hostname -i; tail -n +2 /etc/hosts; ls -A /data /data/logs | xargs
    stat -c '%n %u:%g %a' /tmp /run /dev/null /data /data/.seed /data/logs || true; stat -c %d / /data /a/logs | uniq | wc -l`;
  assert.deepEqual((await inGuest(facts)).split("\n"), [
    "1001 77 /data none 0022",
    "app",
    "10.0.2.15",
    "192.0.2.1 partner",
    "127.0.0.1 localhost",
    "::1 localhost",
    "/data: .seed logs /data/logs: first",
    "/tmp 0:0 1777",
    "/run 0:77 775",
    "/dev/null 0:0 666",
    "/data 1000:77 2750",
    "/data/.seed 1000:0 600",
    "/data/logs 5:6 770",
    "3",
  ]);

  // BusyBox has no tool that reads extended attributes, but they are on the device.
  const marks = "sync; strings /dev/disk/by-id/*_data | grep -o 'mark-of-f[a-z]*' | cut -c -12 | sort -u";
  assert.equal(await inGuest(marks), "mark-of-file\nmark-of-fold");

  // A copy that has stopped halfway begins again.
  await refuse("volume attach more:/large app --wait", /the files of \/large cannot be copied to more: No space left/);
  await run("volume update more --size 1GiB");
  await waitFor("the mount", async () => (await inGuest("cat /proc/mounts")).includes(" /large "));
  assert.equal(
    await inGuest("ls -A /large; stat -c %s /large/file; stat -f -c %c /large"),
    `file\n${70 * 2 ** 20}\n65536`,
  );
  assert.equal(await inGuest("ls /proc/fs/jbd2 | grep -c ^sd"), "4", "each has a journal");

  // The disk at /tmp looks as after a crash while its files were moved into place.
  await inGuest("cd /tmp; chmod 755 .; mkdir -m 1777 .blixard-complete; touch moved .blixard-complete/waiting");
  await inGuest("rm /data/logs/first; chmod 700 /data/logs; touch /written");
  for (const line of ["snapshot create app before", "suspend app --wait", "resume app --wait"]) await run(`vm ${line}`);
  await inGuest("sync; echo 3 >/proc/sys/vm/drop_caches; rm /written; touch /written /data/late");
  await run("vm update app --user web:5 --shm-size 200MiB");
  await run("vm restart app --wait");
  assert.equal(await inGuest("ls -A /data/logs; stat -c %a /data/logs"), "700", "a volume is filled only once");
  assert.equal(await inGuest("ls -A /tmp; stat -c %a /tmp"), "moved\nwaiting\n1777");
  assert.equal(await inGuest("ls /written /data/late || true"), "/data/late", "only the ephemeral root is fresh");
  assert.equal(await inGuest("cat /dev/shm/program; stat -f -c %b /dev/shm"), `5 /data none 0022\n${200 * 256}`);

  await inGuest("echo test >/sys/fs/ext4/$(basename $(readlink /dev/disk/by-id/*_logs))/trigger_fs_error");
  await run("volume update logs --size 128MiB");
  const warning = /volume logs: the file system of logs cannot grow to 128 MiB: it has errors/;
  await waitFor("the warning", async () => warning.test(await run("vm get app")));
  await run("vm stop app --wait");
  assert.match(await run("vm snapshot restore app before"), /Its root disk is ephemeral/);
});

test("a disk that would hide what a guest uses says so, and waits", async (context) => {
  if (!hasRoot(context)) return;
  await using node = await TestNode.start();
  const { run, create, inGuest, refuse } = await setUp(node, `root:x:0:0::/root:/bin/sh\n${WEB}\n`);
  await create("--volume logs:/a/logs --user root");
  await refuse("volume attach data:/data app --wait", /would hide logs at \/a\/logs.*restart the VM/s);
  await inGuest("echo kept >/data/logs/file");
  await run("vm restart app --wait");
  assert.equal(
    await inGuest("cat /data/logs/file; grep -c ' /data' /proc/mounts; cat /dev/shm/program"),
    "kept\n2\n0 /root none 0022",
  );
  await refuse("volume detach data --wait", /logs at \/a\/logs is inside \/data\. Detach that first/);
  await run("volume attach data:/data app --wait");

  for (const [path, reason] of [
    ["/data/logs", /is the same folder as that of logs/],
    ["/var/run", /leads to \/run, which the guest itself needs/],
    ["/etc/passwd", /is not a folder/],
    ["/bin", /would hide \/bin\/sh, which a program uses/],
  ] as const) {
    await refuse(`volume attach more:${path} app --wait`, reason);
    await run("volume detach more --wait");
  }

  const holding = inGuest("exec 5>/tmp/open; until [ -e /release ]; do sleep 1; done; echo last >&5");
  await waitFor("the open file", async () => (await inGuest("ls /tmp")) === "open");
  await refuse("volume attach more:/tmp app --wait", /would hide \/tmp\/open, which a program uses/);
  await inGuest("mkdir /mnt; mount -t ext4 /dev/disk/by-id/*_more /mnt");
  await waitFor("the new reason", async () => /mounted at \/mnt instead of \/tmp/.test(await run("volume get more")));
  await Promise.all([holding, inGuest("umount /mnt; touch /release")]);
  await waitFor("the mount", async () => (await inGuest("cat /proc/mounts")).includes(" /tmp "));
  await run("volume detach more --wait");
  await run("volume attach more:/dangling app --wait");
  assert.equal(await inGuest("cat /opt/missing/open"), "last");
});
