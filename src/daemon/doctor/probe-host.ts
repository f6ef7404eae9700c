/**
 * Collects the facts for `node doctor`, with the node's own probes where it has them. It needs no node, and disturbs
 * none: it only writes to temporary directories, and makes interfaces and rules in a namespace of its own. Like a node,
 * it loads Blixard's AppArmor profile.
 */
import { createSocket } from "node:dgram";
import { accessSync, constants, existsSync } from "node:fs";
import { mkdtempDisposable, readdir, readFile, realpath, statfs } from "node:fs/promises";
import { createServer } from "node:net";
import { tmpdir } from "node:os";
import { dirname, join, matchesGlob, resolve } from "node:path";
import type { Clock } from "#base/clock.ts";
import { type BlixardError, causeChain, toBlixardError } from "#base/errors.ts";
import { systemCodeOf } from "#base/system-error.ts";
import type { Config } from "#config/config.ts";
import { copyPortsOf, tunnelPortsOf } from "#config/schema.ts";
import { CGROUP_ROOT, readControllers } from "#guardian/control-groups.ts";
import { connectGuardian } from "#guardian/guardian-client.ts";
import type { HelloReply } from "#guardian/protocol.ts";
import { readGuardianState } from "#guardian/state-file.ts";
import { formatEtcdVersion } from "#model/cluster/etcd-version.ts";
import { findTool, type FindToolOptions, toolEnvironment } from "#process/find-tool.ts";
import { JAIL_TOOLS, type JailedProgram } from "#process/jail/jail.ts";
import { readDeviceState } from "#process/jail/own-devices.ts";
import { filesOfEntry } from "#process/jail/program-files.ts";
import { hasAllIds } from "#process/jail/user-ids.ts";
import { runCommand, type RunResult } from "#process/run.ts";
import { judgeProbe, runProbeGuest } from "#runtime/qemu/host/accelerator-probe.ts";
import { confineProbe } from "#runtime/qemu/host/confinement.ts";
import { probeDiskAccess } from "#runtime/qemu/host/host-io.ts";
import { createVersionReader } from "#runtime/qemu/host/qemu-version.ts";
import { findUefiFirmware } from "#runtime/qemu/host/uefi-firmware.ts";
import { measureFdatasync } from "#store/etcd/member/disk-probe.ts";
import { readEtcdVersion } from "#store/etcd/member/etcd-version.ts";
import { checkVersionFits, memberPathsIn, readMemberFile } from "#store/etcd/member/member-files.ts";
import { peerBindOf } from "../addresses/peer-listener.ts";
import { ensureAppArmorProfile } from "../apparmor-profile.ts";
import { guardianEntry } from "../guardian-program.ts";
import type { DeviceState, HostFacts, KernelFeatureFact, Problem, ToolFact } from "./host-facts.ts";
import { findOwnNode, hasNodeOfRoot, type OwnNode } from "./running-node.ts";

export interface ProbeHostOptions {
  readonly config: Config;
  readonly tools: FindToolOptions;
  readonly isRoot: boolean;
  readonly clock: Clock;
  readonly signal: AbortSignal;
}

const METRICS_BIND = "observability.metrics.http_server.bind";
const COMMAND_TIMEOUT_MS = 10_000;
/** The node tries again after a timeout. The doctor has only one attempt. */
const KVM_TIMEOUT_MS = 20_000;

/** @throws the signal's reason */
export async function probeHost(options: ProbeHostOptions): Promise<HostFacts> {
  const { isRoot, signal } = options;
  const ownProfileProblem = await ensureAppArmorProfile();
  const own = await findOwnNode(options.config, signal);
  const { node } = options.config;
  // Most other ports follow from this address.
  const config = { ...options.config, node: { ...node, bind: own?.bind ?? node.bind } };
  const qemu = findConfinedQemu(options);
  const guardian = await askGuardian(config);
  // Probes that measure time come first, one after the other.
  const kvm = await probeKvm(options, qemu);
  const disk = await probeDisk(options, qemu);
  const tools = await probeTools(options, own);
  const facts: HostFacts = {
    isRoot,
    kvm,
    disk,
    runningNode: own === undefined ? (!isRoot && hasNodeOfRoot() ? "of_root" : undefined) : "own",
    etcdProblem: own?.etcdProblem,
    tools,
    jail: await probeJail(options, qemu),
    devices: { tun: readDeviceState("net/tun"), vhostNet: probeVhost(guardian) },
    groups: {
      controllers: await readControllers(CGROUP_ROOT).catch(() => undefined),
      isWritable: isWritable(CGROUP_ROOT),
      ofGuardian: guardian?.groups,
    },
    clock: await probeClock(options),
    ...(await probePorts(config, own)),
    bridges: await probeBridges(options),
    copyPorts: copyPortsOf(config),
    tunnelPorts: await Promise.all(Object.values(tunnelPortsOf(config)).map(probeTunnelPort)),
    appArmor: await probeAppArmor(tools, isRoot, ownProfileProblem),
    kernelFeatures: isRoot ? await probeKernelFeatures(options) : [],
  };
  signal.throwIfAborted();
  return facts;
}

/** As a service, it has other rights than this command. */
async function askGuardian({ node }: Config): Promise<HelloReply | undefined> {
  try {
    const state = await readGuardianState(join(resolve(node.dataDir), "guardian"));
    const client = state && (await connectGuardian({ state, onExited: () => undefined }));
    client?.close();
    return client?.hello;
  } catch {
    return undefined;
  }
}

// --- Programs

const optionalTools = {
  "qemu-img": "VMs with disks",
  "qemu-nbd": "disk copies, and moves with disks",
  nft: "guests with egress, and private networks",
  ip: "bridges and private networks",
  nsenter: "private networks",
  conntrack: "private networks",
  dnsmasq: "guests with egress, and private networks",
  slirp4netns: "private networks with egress",
  haproxy: "routes, published ports and health checks",
  wg: "encryption between nodes with the kernel's WireGuard",
  "wireguard-go": "encryption between nodes without the kernel's WireGuard",
  perl: "routes, and the reading of calls",
  arping: "floating addresses",
  "mkfs.ext4": "volumes and disks with a path",
  xz: "images that are compressed with xz",
} as const;

function probeTools(
  { config, tools, isRoot, signal }: ProbeHostOptions,
  own: OwnNode | undefined,
): Promise<ToolFact[]> {
  const { runtime, store } = config;
  const findPath = async (name: string) => ({ path: findTool(name, tools) });
  const findFirmware = async () => ({ path: findUefiFirmware(tools).codePath });
  const qemuVersion = (path: string): Promise<string> => createVersionReader(path)();

  async function etcdVersion(path: string): Promise<string> {
    const version = await readEtcdVersion(path, signal);
    // Only the node's user may read it.
    const member = await readMemberFile(memberPathsIn(config.node.dataDir)).catch(() => undefined);
    // A node that runs may have another program than the doctor's settings name.
    if (member !== undefined && own === undefined) checkVersionFits(member, version);
    return formatEtcdVersion(version);
  }

  async function withVersion(name: string, read: (path: string) => Promise<string>) {
    const path = findTool(name, tools);
    return { path, version: await read(path) };
  }

  return Promise.all([
    toolFact("blixard", findOwnPrograms()),
    toolFact("qemu", withVersion(runtime.qemuBinary, qemuVersion)),
    ...(store.endpoints === undefined ? [toolFact("etcd", withVersion(store.etcdBinary, etcdVersion))] : []),
    ...(isRoot ? JAIL_TOOLS : ["setpriv"]).map((name) => toolFact(name, findPath(name))),
    ...Object.entries(optionalTools).map(([name, neededFor]) => toolFact(name, findPath(name), neededFor)),
    toolFact("ovmf", findFirmware(), "images that boot by UEFI"),
  ]);
}

/** Most of them run as users of their own, which a strict umask at the installation locks out. */
async function findOwnPrograms(): Promise<ToolFact["found"]> {
  filesOfEntry(guardianEntry());
  return { path: dirname(guardianEntry()) };
}

async function toolFact(name: string, finding: Promise<ToolFact["found"]>, neededFor?: string): Promise<ToolFact> {
  return { name, neededFor, found: await finding.catch(toProblem) };
}

function findConfinedQemu({ config: { runtime }, tools, isRoot }: ProbeHostOptions): JailedProgram | undefined {
  try {
    return confineProbe({ qemuPath: findTool(runtime.qemuBinary, tools), tools, isRoot }, ["kvm"]);
  } catch (error) {
    // `probeTools` reports it.
    if (toBlixardError(error).code === "TOOL_MISSING") return undefined;
    throw error;
  }
}

// --- The kernel

async function probeJail(options: ProbeHostOptions, qemu: JailedProgram | undefined): Promise<HostFacts["jail"]> {
  const { isRoot, signal } = options;
  if (!isRoot || qemu === undefined) return "untested";
  const { code, stderr } = await runCommand({ ...qemu, args: ["--version"], timeoutMs: COMMAND_TIMEOUT_MS, signal });
  if (code !== 0) return { message: stderr.trim() || "QEMU did not answer" };
  return hasAllIds() ? "works" : "shared_users";
}

async function probeKvm({ config, clock, signal }: ProbeHostOptions, qemu: JailedProgram | undefined) {
  const configured = config.runtime.accelerator;
  const flag = /^flags\s*:.*\b(vmx|svm)\b/m.exec(await readText("/proc/cpuinfo"))?.[1];
  const module = flag === undefined ? undefined : flag === "vmx" ? ("kvm_intel" as const) : ("kvm_amd" as const);
  if (qemu === undefined || configured === "tcg") return { configured, module, verdict: undefined };
  await using directory = await mkdtempDisposable(join(isWritable("/tmp") ? "/tmp" : tmpdir(), "blixard-doctor-"));
  const run = await runProbeGuest("kvm", {
    qemuPath: qemu.command,
    jail: qemu.jail,
    directory: directory.path,
    timeoutMs: KVM_TIMEOUT_MS,
    clock,
    signal,
  });
  return { configured, module, verdict: judgeProbe(run) };
}

function probeVhost(guardian: HelloReply | undefined): DeviceState {
  const state = readDeviceState("vhost-net");
  return state === "usable" && guardian?.opensVhostNet === false ? "sandboxed" : state;
}

async function probeClock(options: ProbeHostOptions): Promise<HostFacts["clock"]> {
  const answer = await runTool(options, "timedatectl", ["show", "--property=NTPSynchronized", "--value"]);
  return {
    isSynchronized: answer?.code === 0 ? answer.stdout.trim() === "yes" : undefined,
    source: await readText("/sys/devices/system/clocksource/clocksource0/current_clocksource"),
  };
}

const APPARMOR_PROFILES = "/etc/apparmor.d";

/** Reads the files, because only root may ask the kernel for its profiles. */
async function probeAppArmor(
  tools: readonly ToolFact[],
  isRoot: boolean,
  problem: BlixardError | undefined,
): Promise<HostFacts["appArmor"]> {
  if ((await readText("/sys/module/apparmor/parameters/enabled")) !== "Y") return { isEnabled: false, profiles: [] };
  if (isRoot && problem === undefined) return { isEnabled: true, profiles: [] };
  // Nearly all optional programs need root.
  const used = tools.filter(({ neededFor }) => isRoot || neededFor === undefined);
  const programs = await Promise.all(used.flatMap(({ found }) => ("path" in found ? realpath(found.path) : [])));
  const profiles = [];
  for (const name of await readdir(APPARMOR_PROFILES).catch(() => [])) {
    if (existsSync(join(APPARMOR_PROFILES, "disable", name))) continue;
    const file = join(APPARMOR_PROFILES, name);
    profiles.push(...findConfined(await readText(file), programs).map((program) => ({ program, file })));
  }
  const ownProfileProblem = problem && { message: causeChain(problem).join(": "), hint: problem.hint };
  return { isEnabled: true, ownProfileProblem, profiles };
}

/** The programs to which this text attaches a profile that is enforced. Source: apparmor.d(5). */
export function findConfined(text: string, programs: readonly string[]): readonly string[] {
  const heads = [...text.matchAll(/^(?:profile\s+\S+\s+|profile\s+)?"?(\/[^\s"]+)"?\s(.*)\{\s*$/gm)];
  const enforced = heads.flatMap(([, pattern = "", flags = ""]) => (/complain|unconfined/.test(flags) ? [] : pattern));
  return programs.filter((program) => enforced.some((pattern) => matchesGlob(program, pattern)));
}

const [AF_PACKET, SOCK_RAW] = [17, 3];
const kernelFeatures = {
  vxlan: ["ip", "link add probe type vxlan id 1 dstport 4789"],
  wireguard: ["ip", "link add probe type wireguard"],
  nftables: ["nft", "add table ip probe"],
  conntrack: ["nft", "add table ip probe; add chain ip probe rules; add rule ip probe rules ct state new accept"],
  packet_sockets: ["perl", `-e socket(S,${AF_PACKET},${SOCK_RAW},0)||die("$!\\n")`],
} as const;

/** Tries each one in a new network namespace, which disappears with the command. */
async function probeKernelFeatures(options: ProbeHostOptions): Promise<KernelFeatureFact[]> {
  const facts: KernelFeatureFact[] = [];
  for (const name of ["vxlan", "wireguard", "nftables", "conntrack", "packet_sockets"] as const) {
    const [tool, words] = kernelFeatures[name];
    const run = await runTool(options, tool, words.split(" "), ["unshare", "--net", "--"]);
    const [message = ""] = run?.stderr.trim().split("\n") ?? [];
    facts.push({ name, result: run === undefined ? "untested" : run.code === 0 ? "works" : { message } });
  }
  return facts;
}

// --- Ports and the disk

async function probePorts(
  config: Config,
  own: OwnNode | undefined,
): Promise<Pick<HostFacts, "ports" | "movedMetricsPage">> {
  const { httpServer } = config.observability.metrics;
  const metricsBind = own === undefined && httpServer.enabled ? httpServer.bind : own?.metricsBind;
  const wanted = [
    ["node.bind", config.node.bind],
    ["store.peer_bind", peerBindOf(config)],
    [METRICS_BIND, metricsBind],
  ] as const;
  // All stay open until the end, so that two keys with the same port are noticed.
  await using servers = new AsyncDisposableStack();
  async function tryListening(address: { readonly host: string; readonly port: number }) {
    const server = createServer((socket) => socket.destroy());
    const error = await new Promise<string | undefined>((done) => {
      server.once("error", (cause) => done(systemCodeOf(cause) ?? cause.message));
      server.listen(address.port, address.host, () => done(undefined));
    });
    if (error === undefined) servers.use(server);
    return error;
  }
  const takenPort = httpServer.bind.port;
  const mayMove = config.hasDefaultMetricsBind && metricsBind !== undefined && own?.metricsBind?.port !== takenPort;
  const ports = [];
  for (const [key, address] of wanted) {
    if (address === undefined || address.port === 0) continue;
    ports.push({ key, address: `${address.host}:${address.port}`, error: await tryListening(address) });
  }
  if (!mayMove) return { ports };
  const error =
    own === undefined ? ports.find(({ key }) => key === METRICS_BIND)?.error : await tryListening(httpServer.bind);
  if (error !== "EADDRINUSE") return { ports };
  const movedMetricsPage = { takenPort, port: own?.metricsBind?.port };
  return { ports: ports.filter(({ key }) => key !== METRICS_BIND), movedMetricsPage };
}

async function probeBridges(options: ProbeHostOptions): Promise<HostFacts["bridges"]> {
  const interfaces = await readdir("/sys/class/net").catch(() => []);
  const names = interfaces.filter((name) => existsSync(`/sys/class/net/${name}/bridge`));
  const areFiltered = (await readText("/proc/sys/net/bridge/bridge-nf-call-iptables")) === "1";
  if (!areFiltered || names.length === 0) return { names, areFiltered, firewall: undefined };
  const runs = [
    await runTool(options, "iptables", ["-S"]),
    await runTool(options, "nft", ["--terse", "list", "ruleset"]),
  ];
  const texts = runs.flatMap((run) => (run?.code === 0 ? run.stdout : []));
  return { names, areFiltered, firewall: texts.length === 0 ? undefined : texts.join("\n") };
}

async function probeTunnelPort(port: number): Promise<HostFacts["tunnelPorts"][number]> {
  await using socket = createSocket("udp4");
  const isTaken = await new Promise<boolean>((done) => {
    socket.once("error", (cause) => done(systemCodeOf(cause) === "EADDRINUSE"));
    socket.bind(port, () => done(false));
  });
  return { port, isTaken };
}

async function probeDisk({ config: { node }, clock }: ProbeHostOptions, qemu: JailedProgram | undefined) {
  const directory = resolve(node.dataDir);
  let existing = directory;
  while (!existsSync(existing)) existing = dirname(existing);
  async function measure() {
    await using scratch = await mkdtempDisposable(join(existing, ".blixard-doctor-"));
    const { bavail, bsize } = await statfs(existing);
    return {
      freeBytes: bavail * bsize,
      fdatasyncMs: await measureFdatasync(scratch.path, clock),
      access: await probeDiskAccess(scratch.path, qemu),
    };
  }
  const measured = await measure().catch((error: unknown) => ({
    message: `cannot write to ${existing} (${systemCodeOf(error) ?? toProblem(error).message})`,
  }));
  return { directory, reservedBytes: node.reserved.diskBytes, measured };
}

/** Undefined: a program is missing. */
async function runTool(
  { tools, signal }: ProbeHostOptions,
  name: string,
  args: readonly string[],
  [wrapper, ...wrapperArgs]: readonly string[] = [],
): Promise<RunResult | undefined> {
  try {
    const path = findTool(name, tools);
    const command = wrapper === undefined ? path : findTool(wrapper, tools);
    const all = wrapper === undefined ? args : [...wrapperArgs, path, ...args];
    const environment = toolEnvironment(path, tools);
    return await runCommand({ command, args: all, environment, timeoutMs: COMMAND_TIMEOUT_MS, signal });
  } catch (error) {
    if (toBlixardError(error).code === "TOOL_MISSING") return undefined;
    throw error;
  }
}

function toProblem(error: unknown): Problem {
  const { message, hint } = toBlixardError(error);
  return { message, hint };
}

function isWritable(path: string): boolean {
  try {
    accessSync(path, constants.W_OK);
    return true;
  } catch {
    return false;
  }
}

/** Empty if it cannot be read. */
async function readText(path: string): Promise<string> {
  return (await readFile(path, "utf8").catch(() => "")).trim();
}
