/** The units of deploy/systemd on a real systemd, with real guests: restarting the node leaves its guests alone. */
import assert from "node:assert/strict";
import { globSync } from "node:fs";
import { copyFile, cp, mkdir, readFile, realpath, symlink, writeFile } from "node:fs/promises";
import { basename, dirname, join } from "node:path";
import { after, before, describe, test } from "node:test";
import { findCacheDir } from "../../scripts/setup/cache-dir.mjs";
import { KEY_TEXT } from "#test/support/archive-scene.ts";
import { skipWithoutRoot } from "#test/support/capability.ts";
import { writeContainerImage } from "#test/support/container-image.ts";
import { demoImage } from "#test/support/demo-image.ts";
import { aRawDisk } from "#test/support/image-files.ts";
import { fillIn, readRunbooks } from "#test/support/runbooks.ts";
import { waitFor } from "#test/support/wait-for.ts";
import { GUARDIAN_DIED } from "#test/support/daemon-watch.ts";
import { describeUnits, SystemdMachine } from "#test/support/systemd-machine.ts";

const repositoryDir = join(import.meta.dirname, "../..");
const NODE = "blixard.service";
const GUARDIAN = "blixard-guardian.service";
const ETCD = /^\S*\betcd\b/;

const TOML = `
[node]
id = "node-1"
[observability.metrics.http_server]
bind = "127.0.0.1:9090"
`;

/** The guest always crashes as soon as it is ready. */
const CRASH = "blixard.workload=crash";

interface Vm {
  readonly id: string;
  readonly status: {
    readonly state: string;
    readonly restarts?: number;
    readonly lastExit?: { readonly cause: string };
    readonly publishedPorts?: readonly { readonly hostPort: number }[];
  };
}

const SYSTEMD = "/lib/systemd/systemd";

/** Start time of a process. It distinguishes the process from a later one with the same number. */
async function startOf(machine: SystemdMachine, pid: number): Promise<string> {
  const fields = (await machine.run("cat", `/proc/${pid}/stat`)).replace(/^.*\) /, "").split(" ");
  return fields[19] ?? "";
}

async function pidOf(machine: SystemdMachine, unit: string, program: RegExp): Promise<number | undefined> {
  return [...(await machine.processesOf(unit))].find(([, commandLine]) => program.test(commandLine))?.[0];
}

let machine: SystemdMachine;

const blixard = (...args: string[]): Promise<string> => machine.run("blixard", ...args);
const getVm = async (name: string): Promise<Vm> =>
  (JSON.parse(await blixard("vm", "get", name, "-o", "json")) as { vm: Vm }).vm;

/** The PID of the VM's QEMU, which must be in the guardian's control group. */
async function guestOf(vm: Vm): Promise<number | undefined> {
  const isGuest = (commandLine: string): boolean => /^\S*qemu-system/.test(commandLine) && commandLine.includes(vm.id);
  const others = [...(await machine.processesOf(NODE)).values()].filter(isGuest);
  assert.deepEqual(others, [], "no guest is in the node's control group");
  return [...(await machine.processesOf(GUARDIAN))].find(([, commandLine]) => isGuest(commandLine))?.[0];
}

const property = async (unit: string, name: string): Promise<string> =>
  (await machine.run("systemctl", "show", "--value", "-p", name, unit)).trim();

/** A guest may be ready a moment before its network is. */
async function waitUntilAnswering(port: number): Promise<void> {
  const url = `http://127.0.0.1:${port}/`;
  await waitFor(`an answer at ${url}`, async () => (await askGuest(url)).exitCode === 0);
}

const askGuest = (url: string) => machine.tryRun("curl", "--silent", "--fail", "--max-time", "10", url);

async function waitUntilRunning(name: string): Promise<number> {
  return waitFor(`${name} to run`, async () => {
    const answer = await machine.tryRun("blixard", "vm", "get", name, "-o", "json");
    if (answer.exitCode !== 0) return false;
    const { vm } = JSON.parse(answer.stdout) as { vm: Vm };
    return vm.status.state === "VM_STATE_RUNNING" && guestOf(vm);
  });
}

describe("under systemd", { skip: skipWithoutRoot() }, () => {
  before(async () => {
    machine = await SystemdMachine.create(SYSTEMD);
    await install(machine);
    await machine.boot();
    await machine.run("systemctl", "enable", "--now", "blixard").catch(async (error: unknown) => {
      throw new Error(await describeUnits(machine, NODE, GUARDIAN), { cause: error });
    });
  });
  after(async () => {
    await machine[Symbol.asyncDispose]();
  });

  test("both units report that they are ready, and a guest starts in the guardian's control group", async () => {
    for (const unit of [NODE, GUARDIAN]) assert.equal(await property(unit, "ActiveState"), "active");
    assert.match(await property(NODE, "StatusText"), /node node-1 ready/);
    // The sandbox does not change the result of the probe. KVM itself may not work here.
    const nodes = await blixard("node", "list");
    assert.doesNotMatch(nodes, /denied|not permitted/i);
    await importDemo(machine);
    await blixard("vm", "create", "web", "--image", "demo", "--publish", "18080:80", "--restart", "always", "--wait");
    const vm = await getVm("web");
    const pid = await guestOf(vm);
    assert.ok(pid !== undefined, "the guest is a process of the guardian's unit");
    await waitUntilAnswering(18080);
    const status = await machine.run("cat", `/proc/${pid}/status`);
    assert.match(status, /^CapEff:\t0+$/m);
    assert.match(status, /^NoNewPrivs:\t1$/m);
    assert.match(status, /^Seccomp:\t2$/m);
    assert.doesNotMatch(status, /^Uid:\t0\t/m);
    assert.ok(await pidOf(machine, NODE, ETCD), "etcd is a process of the node's unit");
  });

  test("restarting the node does not affect its guests, and starts a new etcd", async () => {
    const vm = await getVm("web");
    const guest = await waitUntilRunning("web");
    const [guestStart, guardian, etcd, daemon] = [
      await startOf(machine, guest),
      await property(GUARDIAN, "MainPID"),
      await pidOf(machine, NODE, ETCD),
      await property(NODE, "MainPID"),
    ];
    await machine.run("systemctl", "restart", "blixard");
    assert.notEqual(await property(NODE, "MainPID"), daemon);
    assert.equal(await waitUntilRunning("web"), guest);
    assert.equal(await startOf(machine, guest), guestStart);
    assert.equal(await property(GUARDIAN, "MainPID"), guardian);
    assert.notEqual(await pidOf(machine, NODE, ETCD), etcd);
    const after = await getVm("web");
    assert.deepEqual([after.id, after.status.restarts ?? 0], [vm.id, 0]);
    await waitUntilAnswering(18080);
  });

  test("a stopped node leaves no process except the guardian with its guests", async () => {
    const guest = await waitUntilRunning("web");
    await machine.run("systemctl", "stop", "blixard");
    assert.equal(await property(NODE, "Result"), "success");
    assert.equal((await machine.tryRun("pgrep", "--exact", "etcd")).stdout, "");
    assert.ok([...(await machine.processesOf(GUARDIAN)).keys()].includes(guest));
    await machine.run("systemctl", "start", "blixard");
    assert.equal(await waitUntilRunning("web"), guest);
  });

  test("a killed node restarts with the same guests and one etcd", async () => {
    const guest = await waitUntilRunning("web");
    const daemon = await property(NODE, "MainPID");
    machine.watch.expectEnd(/status=9\/KILL/);
    await machine.run("systemctl", "kill", "--kill-whom=main", "--signal=KILL", "blixard");
    await waitFor("another node", async () => !["0", daemon].includes(await property(NODE, "MainPID")));
    assert.equal(await waitUntilRunning("web"), guest);
    assert.equal([...(await machine.processesOf(NODE)).values()].filter((line) => ETCD.test(line)).length, 1);
    assert.equal((await machine.run("pgrep", "--exact", "--count", "etcd")).trim(), "1");
  });

  test("if the guardian is killed, systemd restarts it, and its guests start again", async () => {
    const guest = await waitUntilRunning("web");
    const guardian = await property(GUARDIAN, "MainPID");
    using _ = machine.watch.expectError(GUARDIAN_DIED);
    await machine.run("systemctl", "kill", "--kill-whom=main", "--signal=KILL", "blixard-guardian");
    const next = await waitFor("the guest, started again", async () => {
      const pid = await waitUntilRunning("web");
      return pid === guest ? false : pid;
    });
    assert.ok(next);
    assert.notEqual(await property(GUARDIAN, "MainPID"), guardian);
    assert.equal(await property(NODE, "ActiveState"), "active");
  });

  test("a guest with egress runs in the same sandbox", async (context) => {
    context.after(() => machine.tryRun("blixard", "vm", "delete", "out", "--force", "--wait"));
    await blixard("vm", "create", "out", "--image", "demo", "--egress", "--publish", "18081:80", "--wait");
    const vm = await getVm("out");
    assert.ok(await guestOf(vm));
    await waitUntilAnswering(18081);
    const rules = await machine.run("nft", "list", "table", "inet", "blixard_egress");
    assert.match(rules, /fib daddr type .*local.* goto refuse/, "the kernel keeps it away from this host");
  });

  test("a guest can be attached to a bridge", async () => {
    await machine.run("ip", "link", "add", "br0", "type", "bridge");
    await blixard("vm", "create", "bridged", "--image", "demo", "--network", "bridge=br0", "--wait");
    assert.match(await machine.run("ip", "link", "show", "master", "br0"), /^\d+: blx/m);
    await blixard("vm", "delete", "bridged", "--force", "--wait");
  });

  test("a private network has egress and templates although the devices are closed", async () => {
    await blixard("network", "create", "shop", "--egress");
    await blixard("vm", "create", "member", "--image", "demo", "--network", "shop", "--vcpus", "2", "--wait");
    await waitFor("the program for egress", () => pidOf(machine, NODE, /^\S*slirp4netns /));
    assert.match(await blixard("vm", "exec", "member", "--", "nslookup", "member.shop.internal"), /^Name:/m);
    await blixard("template", "create", "member-ready", "--vm", "member");
    assert.doesNotMatch(await blixard("network", "get", "shop"), /does not run/);
    assert.equal(await machine.run("stat", "--format=%a", "/dev/net/tun"), "600\n");
    await blixard("vm", "delete", "member", "--force", "--wait");
    await blixard("template", "delete", "member-ready");
    await blixard("network", "delete", "shop");
  });

  test("the proxy answers for a route, and goes on while the node is stopped", async () => {
    await blixard("network", "create", "site");
    await blixard("service", "create", "site", "--network", "site", "--select", "app=site", "--port", "80");
    await blixard("route", "create", "site", "--host", "site.example.com", "--service", "site");
    await blixard("vm", "create", "site", "--image", "demo", "--network", "site", "--label", "app=site", "--wait");
    const curl = ["--silent", "--max-time", "60", "--header", "host: site.example.com", "http://127.0.0.1/"];
    const answers = async () => (await machine.tryRun("curl", ...curl)).stdout.includes("<h1>site<");
    await waitFor("the route", answers);
    await machine.run("systemctl", "stop", NODE);
    assert.ok(await answers());
    await machine.run("systemctl", "start", NODE);
    // The new process gets the port of the one that the earlier daemon has started.
    await blixard("service", "update", "site", "--publish", "127.0.0.1:81");
    await waitUntilAnswering(81);
    assert.ok(await answers());
    await blixard("vm", "delete", "site", "--force", "--wait");
    for (const kind of ["route", "service", "network"]) await blixard(kind, "delete", "site");
  });

  test("compressed disks and container images can be imported, and run", async () => {
    const directory = machine.path("/srv/images");
    await mkdir(directory);
    await writeContainerImage(directory);
    await machine.run("tar", "-cf", "/srv/images/app.tar", "-C", "/srv/images/layers", ".");
    await blixard("image", "import", "app", "/srv/images/app.tar");
    await blixard("vm", "create", "app", "--image", "app", "--wait");
    await blixard("vm", "delete", "app", "--force", "--wait");

    await writeFile(join(directory, "disk.raw"), aRawDisk(1024 * 1024));
    await machine.run("qemu-img", "convert", "-O", "vmdk", "/srv/images/disk.raw", "/srv/images/disk.vmdk");
    await machine.run("xz", "/srv/images/disk.vmdk");
    await blixard("image", "import", "disk", "/srv/images/disk.vmdk.xz");
  });

  test("a report has the journal of both units, and lacks nothing", async () => {
    await machine.run("blixard", "node", "report", "/tmp/report.tar.gz");
    const read = (file: string) => machine.run("tar", "-xOf", "/tmp/report.tar.gz", "--wildcards", `*/${file}`);
    assert.match(await read("README.txt"), /Nothing is missing/);
    const journal = await read("logs/daemon.log");
    for (const line of [/blixard\.audit/, /Started blixard-guardian/]) assert.match(journal, line);
  });

  test("every command in the runbooks works", async (context) => {
    context.after(() => blixard("vm", "delete", "ill", "--force", "--wait"));
    const names = await createRunbookObjects(machine);
    assert.deepEqual(await followRunbooks(machine, names), []);
  });

  test("stopping the guardian stops the guests gracefully; the node continues, reports this, and starts them again later", async (context) => {
    context.after(() => machine.tryRun("systemctl", "start", "blixard-guardian"));
    const guest = await waitUntilRunning("web");
    using _ = machine.watch.expectError(GUARDIAN_DIED);
    await machine.run("systemctl", "stop", "blixard-guardian");
    assert.equal(await property(GUARDIAN, "Result"), "success");
    assert.equal((await machine.tryRun("test", "-e", `/proc/${guest}`)).exitCode, 1);
    assert.equal(await property(NODE, "ActiveState"), "active");
    const log = await readFile(machine.path("/var/lib/blixard/guardian/guardian.log"), "utf8");
    const lines = log.split("\n").slice(-4).join("\n");
    assert.match(lines, /"ending","why":"SIGTERM","guests":1/);
    assert.match(lines, /"guest ended".*"guardian_stopped"/);
    await machine.run("systemctl", "start", "blixard-guardian");
    assert.notEqual(await waitUntilRunning("web"), guest);
    assert.match(await blixard("vm", "logs", "web"), /reboot: Power down/);
  });

  test("a reboot stops node and guests gracefully, and both run again afterwards", async () => {
    await waitUntilRunning("web");
    await machine.powerOff();
    const log = await readFile(machine.path("/var/lib/blixard/guardian/guardian.log"), "utf8");
    assert.match(log.split("\n").slice(-4).join("\n"), /"guest ended".*"guardian_stopped"/);
    await machine.boot();
    await machine.run("systemctl", "start", "multi-user.target");
    assert.ok(await waitUntilRunning("web"));
    const journal = await machine.run("journalctl", "--no-pager", "-u", "blixard", "-u", "blixard-guardian");
    assert.doesNotMatch(journal, /Killing process|SIGKILL|Failed with result 'timeout'/);
  });
});

async function importDemo(machine: SystemdMachine): Promise<void> {
  const { kernelPath, initrdPath, commandLine } = await demoImage();
  const files = ["--kernel", inMachine(kernelPath), "--initrd", inMachine(initrdPath)];
  await machine.run("blixard", "image", "import", "demo", ...files, "--cmdline", commandLine, "--guest-agent");
}

/** Returns the values of the placeholders in the runbooks. */
async function createRunbookObjects(machine: SystemdMachine): Promise<Record<string, string>> {
  await machine.run("blixard", "network", "create", "shop");
  await machine.run(
    "blixard",
    "service",
    "create",
    "front",
    "--network",
    "shop",
    "--select",
    "app=front",
    "--port",
    "80",
  );
  await writeFile(machine.path("/srv/backup.key"), KEY_TEXT);
  await machine.run("mkdir", "-p", "/mnt/backups");
  await machine.run("blixard", "backup", "target", "create", "nas", "/mnt/backups", "--key-file", "/srv/backup.key");
  // Its guest may have crashed already, also during the backup.
  const ill = ["--image", "demo", "--cmdline", CRASH, "--disk", "name=data,size=16MiB,persistent"];
  await machine.tryRun("blixard", "vm", "create", "ill", ...ill, "--wait");
  await machine.tryRun("blixard", "backup", "create", "ill", "--target", "nas", "--wait");
  await machine.run("blixard", "certificate", "create", "shop", "--host", "shop.example.com");
  await machine.run("blixard", "route", "create", "shop", "--host", "shop.example.com", "--service", "front");
  await waitFor("the proxy", async () => (await machine.tryRun("curl", "http://127.0.0.1/")).exitCode === 0);
  await machine.run("blixard", "group", "create", "workers", "--image", "demo", "--count", "0");
  await machine.run("blixard", "job", "create", "report", "--image", "demo", "--on-demand");
  return {
    GROUP: "workers",
    JOB: "report",
    NAME: "shop",
    HOST: "127.0.0.1",
    VM: "ill",
    NODE: "node-1",
    NETWORK: "shop",
    SERVICE: "front",
    TARGET: "nas",
  };
}

/** Runs every command of every runbook as it is written. Returns those that fail. */
async function followRunbooks(
  machine: SystemdMachine,
  names: Readonly<Record<string, string>>,
): Promise<readonly string[]> {
  const problems: string[] = [];
  for (const command of new Set(readRunbooks().flatMap((runbook) => runbook.commands))) {
    // Only the first program of a pipe must succeed, because `grep` may find nothing.
    const script = `${fillIn(command, { ...names, PROJECT: "default" })}\nexit "\${PIPESTATUS[0]}"`;
    const { exitCode, stderr } = await machine.tryRun("bash", "-c", script);
    if (exitCode !== 0) problems.push(`${command}: exit ${exitCode} ${stderr}`);
  }
  return problems;
}

/** Installs the npm package and the units, with this machine's QEMU and etcd. */
async function install(machine: SystemdMachine): Promise<void> {
  const modules = machine.path("/usr/local/lib/node_modules");
  await mkdir(join(modules, "blixard"), { recursive: true });
  for (const name of ["bin", "dist", "images", "package.json"])
    await cp(join(repositoryDir, name), join(modules, "blixard", name), { recursive: true });
  const nodePackage = dirname(dirname(await realpath(join(repositoryDir, "node_modules/.bin/node"))));
  await cp(nodePackage, join(modules, `node-linux-${process.arch}`), { recursive: true });
  await symlink("../local/lib/node_modules/blixard/bin/blixard", machine.path("/usr/bin/blixard"));
  const debian = join(findCacheDir(process.env), "root/usr");
  for (const tool of [
    "bin/etcd",
    "bin/umoci",
    "sbin/nft",
    "sbin/conntrack",
    "sbin/haproxy",
    "sbin/dnsmasq",
    "bin/slirp4netns",
    "bin/wireguard-go",
  ])
    await copyFile(join(debian, tool), machine.path(`/usr/local/${tool}`));
  for (const libraries of globSync("lib/*-linux-gnu", { cwd: debian }))
    await cp(join(debian, libraries), machine.path(`/usr/${libraries}`), { recursive: true, verbatimSymlinks: true });
  for (const unit of [NODE, GUARDIAN])
    await copyFile(join(repositoryDir, "deploy/systemd", unit), machine.path(`/etc/systemd/system/${unit}`));
  await mkdir(machine.path("/etc/blixard"), { recursive: true });
  await writeFile(machine.path("/etc/blixard/blixard.toml"), TOML);
  const image = await demoImage();
  await mkdir(machine.path("/srv/demo"), { recursive: true });
  for (const path of [image.kernelPath, image.initrdPath]) await copyFile(path, machine.path(inMachine(path)));
}

function inMachine(path: string): string {
  return join("/srv/demo", basename(path));
}
