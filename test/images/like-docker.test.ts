/** An image of Debian's packages behaves in a guest as it does in a container. runc, the runtime of Docker, is the reference. */
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { mkdir, readFile, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { test } from "node:test";
import { promisify } from "node:util";
import { hasRoot } from "#test/support/capability.ts";
import { ContainerVm } from "#test/support/container-vm.ts";
import { archiveOfLayers } from "#test/support/layer-image.ts";
import { TestNode } from "#test/support/test-node.ts";
import { waitFor } from "#test/support/wait-for.ts";

const PROBE = String.raw`#!/bin/sh
say() { echo "probe $1: $(shift; "$@" 2>&1 | tr '\n\t' '  ')"; }
say process echo $$ $PPID
say session cut -d ' ' -f 5-7 /proc/1/stat
say user id
say folder pwd
say umask umask
say variables echo "$HOME $PATH $GREETING"
say input wc -c
say outputs stat -L -c %F /proc/1/fd/1 /proc/1/fd/2
say descriptors sh -c 'ls /proc/self/fd'
say signals sh -c 'exec grep -E "Sig(Ign|Blk)" /proc/self/status'
say capabilities grep CapEff /proc/1/status
kill -TERM 1 && kill -KILL 1 && say "after signals from inside" echo alive
echo "probe own descriptor: reached" >/proc/1/fd/1
seq 100 | less | sed 's/^/probe pager: /' | tail -n 1
seq 30 | sed 's/^/probe line: /' | less
sh -c 'sleep 30 & echo $! >/tmp/orphan' && say "parent of an orphan" cut -d ' ' -f 4 "/proc/$(cat /tmp/orphan)/stat"
say "other processes" sh -c 'cat /proc/[0-9]*/comm | grep -v -x -E "sh|cat|grep|tr|probe|sleep"'
say limits sh -c 'ulimit -Sn; ulimit -Hn; ulimit -c'
say sysctl cat /proc/sys/kernel/msgmax
say tmpfs sh -c 'stat -c %a /tmp; stat -f -c "%T %b" /tmp; cp /bin/true /tmp; /tmp/true'
say root touch /home/app/file
say devices stat -L -c '%n %t:%T %a' /dev/null /dev/zero /dev/full /dev/random /dev/urandom /dev/tty /dev/shm
exit 5
`;

/** As s6-overlay does, it refuses to be another process. */
const START_S6 = `#!/bin/sh
[ $$ = 1 ] || { echo "can only run as process 1"; exit 100; }
exec s6-svscan /etc/services
`;
const SERVICE = `#!/bin/sh
echo $$ >/tmp/service
trap 'sleep 1; echo "service has finished"; exit' TERM
echo "service runs"
while :; do sleep 1; done
`;

async function run(command: string, ...args: readonly string[]): Promise<string> {
  return (await promisify(execFile)(command, args)).stdout;
}

/** Writes the archive `image`. Its files stay in `root`. */
async function buildImage(directory: string): Promise<void> {
  const [root, image] = [join(directory, "root"), join(directory, "image")];
  const packages = "s6,dash,coreutils,grep,sed,less,libc-bin";
  await run("mmdebstrap", "--quiet", "--variant=extract", `--include=${packages}`, "bookworm", root);
  for (const folder of ["etc/services/web", "home/app", "tmp"]) await mkdir(join(root, folder), { recursive: true });
  await run("chown", "1000:1000", join(root, "home/app"));
  await writeFile(join(root, "etc/passwd"), "root:x:0:0::/root:/bin/sh\napp:x:1000:1000::/home/app:/bin/sh\n");
  await writeFile(join(root, "etc/group"), "root:x:0:\napp:x:1000:\nstaff:x:50:app\n");
  const scripts = { probe: PROBE, init: START_S6, "etc/services/web/run": SERVICE };
  for (const [path, text] of Object.entries(scripts)) await writeFile(join(root, path), text, { mode: 0o755 });
  await run("tar", "--create", "--file", image, "--directory", root, ".");
  await writeFile(image, archiveOfLayers([await readFile(image)], { fields: { config: { Cmd: ["/init"] } } }));
}

const GUEST_OPTIONS = [
  ...["--user", "app", "--workdir", "/etc", "--env", "GREETING=hello", "--read-only", "--tmpfs", "/tmp:size=4m"],
  ...["--ulimit", "nofile=512:1024", "--ulimit", "core=0", "--sysctl", "kernel.msgmax=4321"],
];

/** Docker gives its runtime this for the options above. */
const RUNTIME_CONFIG = {
  ociVersion: "1.0.2",
  root: { path: "root", readonly: true },
  process: {
    args: ["/probe"],
    cwd: "/etc",
    user: { uid: 1000, gid: 1000, additionalGids: [1000, 50] },
    env: ["PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin", "GREETING=hello"],
    rlimits: [
      { type: "RLIMIT_NOFILE", soft: 512, hard: 1024 },
      { type: "RLIMIT_CORE", soft: 0, hard: 0 },
    ],
  },
  mounts: [
    { destination: "/proc", type: "proc", source: "proc" },
    { destination: "/dev", type: "tmpfs", source: "tmpfs", options: ["mode=755"] },
    { destination: "/dev/pts", type: "devpts", source: "devpts", options: ["newinstance"] },
    { destination: "/dev/shm", type: "tmpfs", source: "shm", options: ["mode=1777"] },
    {
      destination: "/tmp",
      type: "tmpfs",
      source: "tmpfs",
      options: ["noexec", "nosuid", "nodev", "size=4m", "mode=1777"],
    },
  ],
  linux: {
    namespaces: ["pid", "mount", "ipc", "network"].map((type) => ({ type })),
    sysctl: { "kernel.msgmax": "4321" },
  },
};

async function probeWithRunc(directory: string): Promise<string> {
  await writeFile(join(directory, "config.json"), JSON.stringify(RUNTIME_CONFIG));
  // The pipe stands for that of Docker's log.
  const script = `{ runc --root "$0/state" run --bundle "$0" "probe-$$" </dev/null 2>&1; echo "exit code $?"; } | cat`;
  return run("sh", "-c", script, directory);
}

const answersIn = (output: string): readonly string[] => output.match(/^probe .*|exit code \d+$/gm) ?? [];

test("an image of Debian's packages", async (context) => {
  if (!hasRoot(context)) return;
  await using node = await TestNode.start();
  await buildImage(node.directory);
  await node.json(["image", "import", "debian", join(node.directory, "image")]);
  const create = ["vm", "create", "--image", "debian", "--memory", "128MiB"];

  await context.test("gives the same answers in a guest as with runc", async () => {
    const reference = await probeWithRunc(node.directory);
    assert.match(reference, /^probe process: 1 0 $.*^exit code 5$/ms);
    await node.json([...create, "probe", "--restart", "never", ...GUEST_OPTIONS, "--entrypoint", "/probe"]);
    const vm = new ContainerVm(node, "probe");
    await vm.awaitOutput(/the program ended/);
    assert.deepEqual(answersIn(await vm.output()), answersIn(reference));
  });

  await context.test("has s6 as process 1, which keeps its service running and ends it in order", async () => {
    await node.json([...create, "s6", "--wait"]);
    const vm = new ContainerVm(node, "s6");
    await vm.awaitOutput(/service runs/);
    assert.equal(await vm.shell("cat /proc/1/comm; kill -KILL $(cat /tmp/service)"), "s6-svscan\n");
    await waitFor("s6 starts it again", async () => /service runs.*service runs/s.test(await vm.output()));
    assert.partialDeepStrictEqual(await vm.stop(), { cause: "shutdown", exitCode: 0 });
    assert.match(await vm.output(), /service has finished/);
  });
});
