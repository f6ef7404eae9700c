/**
 * Judges the facts about a host, and names the fix for each problem. Pure. A check has `failed` if a node would not
 * start or would run no guest, and is a `warning` if something would be slow or would not work.
 */
import { approximateSize } from "#base/quantity.ts";
import { controllers } from "#guardian/protocol.ts";
import { ETCD_FIX } from "#model/cluster/etcd-version.ts";
import type { DiskAccess } from "#runtime/qemu/host/host-io.ts";
import { describeMissingLimits } from "#runtime/qemu/plan/group-limits.ts";
import { isSlowDisk, percentile90 } from "#store/etcd/member/disk-probe.ts";
import { type Check, ok, skipped } from "#telemetry/doctor/check.ts";
import { findBlockedBridges } from "./filtered-bridges.ts";
import type { AppArmorFacts, DeviceState, HostFacts, KernelFeatureFact, PortFact, ToolFact } from "./host-facts.ts";

type Verdict = Omit<Check, "target" | "step" | "durationMs">;
type Verdicts = readonly (readonly [step: string, verdict: Verdict])[];

const warning = problemOf("warning");
const failed = problemOf("failed");

const AS_ROOT =
  "Run the node as root, as the package does. `sudo blixard node doctor` checks the host for such a node.";
const IN_USER_NAMESPACE =
  "In a user namespace, the node cannot make device nodes. Pass the device in with a group other than root's that may read and write it.";
const ON_SSD = "Put node.data_dir on a local SSD.";
/** Other sources need a system call and a slow device for each reading. */
const SLOW_CLOCK_SOURCES = ["hpet", "acpi_pm", "jiffies", "refined-jiffies"];
/** This is enough for a few images and their VMs. */
const LOW_SPACE_BYTES = 5 * 1024 ** 3;

export function diagnoseHost(facts: HostFacts): readonly Check[] {
  const targets: Readonly<Record<string, Verdicts>> = {
    programs: facts.tools.map((tool) => [tool.name, judgeTool(tool)]),
    guests: [
      ["jail", judgeJail(facts)],
      ["kvm", judgeKvm(facts)],
      ["tun", judgeTun(facts.devices.tun)],
      ["vhost_net", judgeVhost(facts.devices.vhostNet)],
      ["bridges", judgeBridges(facts)],
      ["cgroups", judgeGroups(facts)],
      ["apparmor", judgeAppArmor(facts)],
    ],
    node: [
      ["etcd_version", judgeEtcdVersion(facts)],
      ...judgeClock(facts),
      ...facts.ports.map((port) => ["port", judgePort(port, facts)] as const),
      ...judgeMovedPage(facts),
      ["copy_ports", describeCopyPorts(facts)],
      ...judgeDisk(facts),
    ],
    "private networks": [
      ["root", judgeRoot(facts)],
      ["tunnel_ports", judgeTunnelPorts(facts)],
      ...facts.kernelFeatures.map((feature) => [feature.name, judgeKernelFeature(feature, facts)] as const),
    ],
  };
  return Object.entries(targets).flatMap(([target, verdicts]) =>
    verdicts.map(([step, verdict]) => ({ target, step, durationMs: 0, ...verdict })),
  );
}

function judgeTool({ name, neededFor, found }: ToolFact): Verdict {
  if ("path" in found) return ok(found.version === undefined ? found.path : `${found.path}, version ${found.version}`);
  if (neededFor === undefined) return failed("program_unusable", found.message, found.hint ?? `Install ${name} again.`);
  const fix = name === "ovmf" ? "Install the Debian package ovmf." : (found.hint ?? `Install ${name}.`);
  return warning("program_missing", `${name} is missing, and is needed for ${neededFor}`, fix);
}

function judgeEtcdVersion({ etcdProblem }: HostFacts): Verdict {
  if (etcdProblem === undefined) return skipped("only a node that runs can compare its etcd with that of its cluster");
  if (etcdProblem === "") return ok("the cluster needs no other etcd on this node");
  return warning("etcd_unsuitable", `this node cannot become a server: ${etcdProblem}`, ETCD_FIX);
}

function judgeJail({ jail, isRoot, appArmor }: HostFacts): Verdict {
  if (!isRoot) {
    return warning(
      "no_jail",
      "without root, there is no jail: QEMU, etcd, converters and backups run as this user, and can read its files, the node's keys and the disks of all VMs",
      AS_ROOT,
    );
  }
  if (jail === "untested") return skipped("a program is missing");
  if (jail === "works") return ok("each guest gets its own user, an empty root and its own namespaces");
  if (jail === "shared_users") {
    return warning(
      "jail_shares_users",
      "this user namespace has too few IDs, so all guests share one user, and only their namespaces keep them apart",
      "Run the node on the host, or in a container that has all user IDs.",
    );
  }
  const message = `a program cannot start in the jail: ${jail.message}`;
  const profileFix = appArmor.ownProfileProblem?.hint;
  if (profileFix !== undefined)
    return failed("jail_denied_by_apparmor", `${message}; ${describeConfinement(appArmor)}`, profileFix);
  return failed(
    "jail_unusable",
    message,
    "Give the node's container the capability SYS_ADMIN, and do not mask parts of its /proc.",
  );
}

function judgeKvm({ kvm: { configured, module, verdict }, isRoot, jail }: HostFacts): Verdict {
  if (configured === "tcg") return skipped('runtime.accelerator is "tcg"');
  if (verdict === undefined) return skipped("a program is missing");
  if (verdict.usable) return ok(verdict.reason);
  if (typeof jail === "object") return skipped("its test guest needs the jail");
  const [judge, effect] =
    configured === "kvm"
      ? [failed, 'runtime.accelerator is "kvm"']
      : [warning, "guests are emulated, and ten times slower"];
  const found = (finding: string, fix: string): Verdict => judge(finding, `${verdict.reason}; ${effect}`, fix);
  if (verdict.problem === "no_answer") return found("kvm_no_answer", "Repeat this check when the host is less busy.");
  if (verdict.problem === "refused") {
    const fix = isRoot
      ? `Allow the device in the node's service, or pass it to its container with \`--device /dev/kvm\`. ${IN_USER_NAMESPACE}`
      : "Add your user to the group of /dev/kvm with `sudo usermod --append --groups kvm $USER`, and log in again.";
    return found("kvm_refused", fix);
  }
  if (verdict.problem !== "missing") {
    return found(
      "kvm_broken",
      "If this host is a VM, turn on nested virtualisation for it, or use a physical host. `dmesg` may show more.",
    );
  }
  if (module === undefined) {
    const fix = "Turn on VT-x or AMD-V in the firmware. If this host is a VM, turn on nested virtualisation for it.";
    return found("virtualisation_off", fix);
  }
  return found(
    "kvm_module_missing",
    `Load the module with \`modprobe ${module}\`. In a container, pass the device with \`--device /dev/kvm\`.`,
  );
}

function judgeTun(state: DeviceState): Verdict {
  if (state === "usable") return ok("guests can open /dev/net/tun");
  const effect = "so bridges and private networks do not work";
  return state === "missing"
    ? warning("tun_missing", `/dev/net/tun is missing, ${effect}`, "Load the module with `modprobe tun`.")
    : warning("tun_closed", `guests cannot open /dev/net/tun, ${effect}`, IN_USER_NAMESPACE);
}

function judgeVhost(state: DeviceState): Verdict {
  if (state === "usable") return ok("guests can open /dev/vhost-net");
  const fixes = {
    missing: "Load the module with `modprobe vhost_net`.",
    closed: IN_USER_NAMESPACE,
    sandboxed: "Add `DeviceAllow=/dev/char/10:238 rw` with `systemctl edit blixard-guardian`.",
  };
  const problem = state === "missing" ? "/dev/vhost-net is missing" : "guests cannot open /dev/vhost-net";
  return warning(`vhost_${state}`, `${problem}, so bridges and private networks are slower`, fixes[state]);
}

function judgeBridges({ bridges: { names, areFiltered, firewall } }: HostFacts): Verdict {
  if (!areFiltered) return ok("the host's firewall does not filter the traffic on bridges");
  if (names.length === 0) return skipped("the host has no bridge");
  if (firewall === undefined)
    return skipped("br_netfilter is loaded, and the firewall cannot be read; check it as root");
  const blocked = findBlockedBridges(names, firewall);
  if (blocked.length === 0) return ok("the host's firewall lets the traffic on bridges pass");
  const commands = blocked.map((name) => `\`iptables -I FORWARD -i ${name} -o ${name} -j ACCEPT\``);
  return warning(
    "bridge_filtered",
    `guests on ${blocked.join(", ")} have no network, because br_netfilter is loaded and the firewall drops forwarded packets, as with Docker`,
    `Run ${commands.join(" and ")} at each boot, or add such a rule to the forward chain of your own firewall.`,
  );
}

function judgeGroups({ groups, isRoot }: HostFacts): Verdict {
  const offered = groups.controllers;
  if (offered === undefined) {
    return warning(
      "cgroup_v1",
      describeMissingLimits({ controllers: [], reason: "the host does not use cgroup v2" }),
      "Boot the host with `systemd.unified_cgroup_hierarchy=1` on the kernel's command line.",
    );
  }
  const absent = controllers.find((name) => !offered.includes(name));
  if (absent !== undefined) {
    return warning(
      "cgroup_controller_missing",
      describeMissingLimits({ controllers: offered, reason: `the host has no ${absent} controller` }),
      `Boot the host with \`cgroup_enable=${absent}\`. In a container, delegate the controller to it.`,
    );
  }
  const support = groups.ofGuardian ?? {
    controllers: groups.isWritable ? offered : [],
    reason: "this user may not create control groups",
  };
  const missing = describeMissingLimits(support);
  if (missing === "") return ok("each guest gets a control group with its limits");
  const fix =
    groups.ofGuardian === undefined
      ? "Mount /sys/fs/cgroup for writing, or run the guardian as a service with `Delegate=cpu memory`."
      : "Use the guardian's unit of this version, which has `Delegate=cpu memory`. Then drain the node and run `systemctl restart blixard-guardian`.";
  return warning("cgroup_not_writable", missing, isRoot ? fix : AS_ROOT);
}

function judgeAppArmor({ appArmor, isRoot }: HostFacts): Verdict {
  const { isEnabled, ownProfileProblem, profiles } = appArmor;
  if (!isEnabled) return ok("it is off");
  if (isRoot && ownProfileProblem === undefined) return ok("the node's programs get the profile blixard");
  if (profiles.length === 0) return ok("it is on, and has no profile for the node's programs");
  const files = [...new Set(profiles.map(({ file }) => file))].join(", ");
  const fix = ownProfileProblem?.hint ?? `Allow the data directory and the run directory in ${files}. ${AS_ROOT}`;
  return warning("apparmor_profile", describeConfinement(appArmor), fix);
}

function describeConfinement({ ownProfileProblem, profiles }: AppArmorFacts): string {
  const programs = profiles.map(({ program }) => program).join(", ");
  const effect = profiles.length === 0 ? [] : [`the host's AppArmor profiles confine ${programs}`];
  return [...effect, ...(ownProfileProblem === undefined ? [] : [ownProfileProblem.message])].join(", and ");
}

function judgeClock({ clock: { isSynchronized, source } }: HostFacts): Verdicts {
  const unsynchronized = warning(
    "clock_unsynchronized",
    "the clock is not synchronized, so certificates may be refused, and traces show wrong times",
    "Install chrony or systemd-timesyncd, and run `timedatectl set-ntp true`.",
  );
  const slow = warning(
    "clock_source_slow",
    `the kernel reads the time from ${source}, which slows down every guest`,
    "See why it gave up the TSC with `dmesg | grep -i tsc`. A firmware update often helps.",
  );
  const known = isSynchronized === true ? ok("the clock is synchronized") : unsynchronized;
  return [
    ["clock", isSynchronized === undefined ? skipped("timedatectl cannot tell whether it is synchronized") : known],
    ["clock_source", SLOW_CLOCK_SOURCES.includes(source) ? slow : source === "" ? skipped("unknown") : ok(source)],
  ];
}

function judgePort({ key, address, error }: PortFact, { runningNode }: HostFacts): Verdict {
  const what = `${address} (${key})`;
  if (error === undefined) return ok(`${what} is free`);
  if (error === "EACCES")
    return failed("port_privileged", `this user may not listen on ${what}`, `Set ${key} to a port from 1024 on.`);
  if (error !== "EADDRINUSE") {
    return failed(
      "address_unusable",
      `cannot listen on ${what}: ${error}`,
      `Set ${key} to an address that \`ip address\` shows.`,
    );
  }
  if (runningNode === "own") return ok(`${what} is in use, and the node runs`);
  if (runningNode === "of_root") return skipped(`${what} is in use, and a node of root runs; check it as root`);
  const port = address.slice(address.lastIndexOf(":") + 1);
  return failed(
    "port_taken",
    `${what} is in use`,
    `Stop the program that \`ss -ltnp sport = :${port}\` shows, or change ${key}.`,
  );
}

function judgeMovedPage({ movedMetricsPage, runningNode }: HostFacts): Verdicts {
  if (movedMetricsPage === undefined) return [];
  const { takenPort, port } = movedMetricsPage;
  if (runningNode === "of_root")
    return [["port", skipped(`port ${takenPort} is in use, and a node of root runs; check it as root`)]];
  const effect = port === undefined ? "gets a free port at each start" : `has port ${port} until the next start`;
  const message = `another program uses port ${takenPort}, so the metrics page ${effect}`;
  const fix = "Set observability.metrics.http_server.bind to another address, such as 127.0.0.1:9464.";
  return [["port", warning("metrics_port_taken", message, fix)]];
}

function judgeDisk({ disk }: HostFacts): Verdicts {
  const { measured } = disk;
  if ("message" in measured) {
    const fix = "Set node.data_dir to a directory that the node's user may write to.";
    return [["disk_space", failed("data_dir_unusable", measured.message, fix)]];
  }
  return [
    ["disk_space", judgeSpace(disk, measured.freeBytes)],
    ["disk_speed", judgeSpeed(measured.fdatasyncMs)],
    ["disk_access", judgeAccess(measured.access)],
  ];
}

function judgeSpace({ directory, reservedBytes }: HostFacts["disk"], freeBytes: number): Verdict {
  const space = `${approximateSize(freeBytes)} are free for ${directory}`;
  if (freeBytes > reservedBytes + LOW_SPACE_BYTES) return ok(space);
  const lack = freeBytes > reservedBytes ? warning : failed;
  const message = `${space}, and the node keeps ${approximateSize(reservedBytes)} free`;
  return lack("disk_space_low", message, "Free some space, or put node.data_dir on a larger disk.");
}

function judgeSpeed(fdatasyncMs: readonly number[]): Verdict {
  const speed = `9 of 10 writes are on the disk within ${percentile90(fdatasyncMs).toFixed(1)} ms`;
  return isSlowDisk(fdatasyncMs) ? warning("disk_slow", `${speed}; etcd needs less than 10 ms`, ON_SSD) : ok(speed);
}

function judgeAccess({ isInMemory, isDirect, aio }: DiskAccess): Verdict {
  if (isInMemory) {
    const message = "the data directory is in memory, so a reboot loses all VMs, and guests have no memory limit";
    return warning("data_dir_in_memory", message, ON_SSD);
  }
  if (isDirect) return ok(`past the host's page cache, with ${aio}`);
  return ok("through the host's page cache, as this file system needs");
}

function judgeRoot({ isRoot }: HostFacts): Verdict {
  if (isRoot) return ok("the node can create interfaces and rules");
  return warning("not_root", "without root, there are no bridges, private networks or guarded egress", AS_ROOT);
}

/** Ports that are in use are skipped, and a firewall cannot be tested from here. */
function describeCopyPorts({ copyPorts: { first, count } }: HostFacts): Verdict {
  return ok(`disk copies use TCP ports ${first} to ${first + count - 1}; a firewall must let other nodes reach them`);
}

function judgeTunnelPorts({ tunnelPorts, runningNode }: HostFacts): Verdict {
  const taken = tunnelPorts.find(({ isTaken }) => isTaken)?.port;
  const all = tunnelPorts.map(({ port }) => port).join(" and ");
  if (taken === undefined) return ok(`UDP ports ${all} are free; a firewall must let other nodes reach them`);
  if (runningNode !== undefined) return skipped(`UDP port ${taken} is in use, and a node runs`);
  const fix = `Stop the program that \`ss -lunp sport = :${taken}\` shows, or change network.tunnel_port.`;
  return warning("tunnel_port_taken", `UDP port ${taken} is in use, so private networks do not reach other nodes`, fix);
}

const modules = {
  vxlan: "vxlan",
  wireguard: "wireguard",
  nftables: "nf_tables",
  conntrack: "nft_ct",
  packet_sockets: "af_packet",
} as const;
const effects: Partial<Record<KernelFeatureFact["name"], string>> = {
  wireguard: "encrypted networks do not work",
  packet_sockets: "the calls of guests are not read",
};

function judgeKernelFeature({ name, result }: KernelFeatureFact, { tools, appArmor }: HostFacts): Verdict {
  if (result === "works") return ok("the kernel has it");
  if (result === "untested") return skipped("a program is missing");
  if (name === "wireguard" && tools.some((tool) => tool.name === "wireguard-go" && "path" in tool.found))
    return ok("wireguard-go encrypts in place of the kernel, and needs much more CPU time; try `modprobe wireguard`");
  const effect = effects[name] ?? "private networks do not work";
  const fix = /not permitted/.test(result.message)
    ? (appArmor.ownProfileProblem?.hint ??
      "Give the node's container the capabilities NET_ADMIN, NET_RAW and SYS_ADMIN.")
    : `Load the module with \`modprobe ${modules[name]}\`, or install a kernel that has it.`;
  return warning(`${name}_missing`, `${effect}: ${result.message}`, fix);
}

function problemOf(outcome: Verdict["outcome"]) {
  return (finding: string, message: string, fix: string): Verdict => ({ outcome, finding, message, fix });
}
