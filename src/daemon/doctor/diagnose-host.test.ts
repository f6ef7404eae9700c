import assert from "node:assert/strict";
import { test } from "node:test";
import { diagnoseHost } from "./diagnose-host.ts";
import type { HostFacts, KvmFacts } from "./host-facts.ts";
import { findConfined } from "./probe-host.ts";

const GIBIBYTE = 1024 ** 3;
const measured = {
  freeBytes: 100 * GIBIBYTE,
  fdatasyncMs: [1, 2],
  access: { isDirect: true, aio: "io_uring", isInMemory: false },
} as const;
const good: HostFacts = {
  isRoot: true,
  runningNode: undefined,
  etcdProblem: "",
  tools: [{ name: "qemu", neededFor: undefined, found: { path: "/usr/bin/qemu-system-x86_64", version: "7.2.22" } }],
  jail: "works",
  kvm: { configured: "auto", module: "kvm_amd", verdict: { usable: true, reason: "probe guest ran in 43 ms" } },
  devices: { tun: "usable", vhostNet: "usable" },
  groups: { controllers: ["cpu", "memory"], isWritable: true, ofGuardian: undefined },
  clock: { isSynchronized: true, source: "tsc" },
  ports: [{ key: "node.bind", address: "127.0.0.1:7001", error: undefined }],
  bridges: { names: ["br0"], areFiltered: false, firewall: undefined },
  tunnelPorts: [{ port: 7001, isTaken: false }],
  copyPorts: { first: 17_000, count: 1_000 },
  disk: { directory: "/var/lib/blixard", reservedBytes: GIBIBYTE, measured },
  appArmor: { isEnabled: true, profiles: [] },
  kernelFeatures: [{ name: "vxlan", result: "works" }],
};

const withoutKvm = (problem: "missing" | "refused" | "emulated" | "no_answer", more: Partial<KvmFacts> = {}) => ({
  kvm: { ...good.kvm, verdict: { usable: false, reason: "no", problem }, ...more },
});
const taken = { ports: [{ key: "node.bind", address: "127.0.0.1:7001", error: "EADDRINUSE" }] };
const DOCKER_RULES = `-P INPUT ACCEPT
-P FORWARD DROP
-A FORWARD -o docker0 -m conntrack --ctstate RELATED,ESTABLISHED -j ACCEPT
-A FORWARD -i docker0 ! -o docker0 -j ACCEPT
-A DOCKER -d 172.17.0.2/32 ! -i docker0 -o docker0 -p tcp -m tcp --dport 80 -j ACCEPT`;
const filteredBy = (firewall: string, names = ["br0", "docker0", "br-0123456789ab"]) => ({
  bridges: { names, areFiltered: true, firewall },
});
const nftTable = (family: string, rule = ""): string =>
  `table ${family} filter {\n\tchain forward {\n\t\ttype filter hook forward priority filter; policy drop;\n${rule}\n\t}\n}`;
const confining = (program: string): HostFacts["appArmor"] => ({
  isEnabled: true,
  ownProfileProblem: { message: "it is not loaded", hint: "Load it." },
  profiles: [{ program, file: "/etc/apparmor.d/some" }],
});
const problemsOf = (facts: Partial<HostFacts>) => diagnoseHost({ ...good, ...facts }).filter(({ finding }) => finding);

test("a good host has no findings, also beside a node that runs", () => {
  assert.deepEqual(new Set(diagnoseHost(good).map(({ outcome }) => outcome)), new Set(["ok"]));
  for (const runningNode of ["own", "of_root"] as const) assert.deepEqual(problemsOf({ ...taken, runningNode }), []);
});

const cases: readonly (readonly [what: string, facts: Partial<HostFacts>, result: string, fix: RegExp])[] = [
  [
    "an old QEMU",
    { tools: [{ name: "qemu", neededFor: undefined, found: { message: "old", hint: "Install a newer one." } }] },
    "failed program_unusable",
    /newer/,
  ],
  [
    "no xz",
    { tools: [{ name: "xz", neededFor: "compressed images", found: { message: "missing" } }] },
    "warning program_missing",
    /xz/,
  ],
  ["an etcd that its cluster refuses", { etcdProblem: "too old" }, "warning etcd_unsuitable", /store\.etcd_binary/],
  ["few user IDs", { jail: "shared_users" }, "warning jail_shares_users", /all user IDs/],
  ["no right to mount", { jail: { message: "Operation not permitted" } }, "failed jail_unusable", /SYS_ADMIN/],
  ["no module of KVM", withoutKvm("missing"), "warning kvm_module_missing", /modprobe kvm_amd/],
  ["no virtualisation", withoutKvm("missing", { module: undefined }), "warning virtualisation_off", /firmware/],
  ["no KVM, which it requires", withoutKvm("emulated", { configured: "kvm" }), "failed kvm_broken", /nested/],
  ["a KVM that does not answer", withoutKvm("no_answer"), "warning kvm_no_answer", /Repeat/],
  ["a closed tun device", { devices: { tun: "closed", vhostNet: "usable" } }, "warning tun_closed", /user namespace/],
  [
    "a unit that hides vhost",
    { devices: { tun: "usable", vhostNet: "sandboxed" } },
    "warning vhost_sandboxed",
    /DeviceAllow/,
  ],
  ["cgroup v1", { groups: { ...good.groups, controllers: undefined } }, "warning cgroup_v1", /unified_cgroup/],
  [
    "no memory controller",
    { groups: { ...good.groups, controllers: ["cpu"] } },
    "warning cgroup_controller_missing",
    /cgroup_enable=memory/,
  ],
  [
    "a guardian without delegation",
    { groups: { ...good.groups, ofGuardian: { controllers: [], reason: "EROFS" } } },
    "warning cgroup_not_writable",
    /Delegate=/,
  ],
  [
    "a profile for wg, and without Blixard's",
    { appArmor: confining("/usr/bin/wg") },
    "warning apparmor_profile",
    /^Load it\.$/,
  ],
  [
    "a free-running clock",
    { clock: { isSynchronized: false, source: "tsc" } },
    "warning clock_unsynchronized",
    /set-ntp/,
  ],
  ["a slow clock", { clock: { isSynchronized: true, source: "hpet" } }, "warning clock_source_slow", /tsc/],
  ["a foreign tunnel", { tunnelPorts: [{ port: 7001, isTaken: true }] }, "warning tunnel_port_taken", /tunnel_port/],
  ["another program on its port", taken, "failed port_taken", /sport = :7001.*node\.bind/],
  [
    "Prometheus on the default port of the metrics page",
    { movedMetricsPage: { takenPort: 9090, port: undefined } },
    "warning metrics_port_taken",
    /http_server\.bind/,
  ],
  [
    "Docker's firewall",
    filteredBy(DOCKER_RULES),
    "warning bridge_filtered",
    /^Run `iptables -I FORWARD -i br0 -o br0 -j ACCEPT` at/,
  ],
  ["a firewall of its own on its bridge", filteredBy(nftTable("inet")), "warning bridge_filtered", /forward chain/],
  ["a slow disk", { disk: { ...good.disk, measured: { ...measured, fdatasyncMs: [40] } } }, "warning disk_slow", /SSD/],
  ["a full disk", { disk: { ...good.disk, measured: { ...measured, freeBytes: 1 } } }, "failed disk_space_low", /Free/],
  [
    "a foreign data directory",
    { disk: { ...good.disk, measured: { message: "EACCES" } } },
    "failed data_dir_unusable",
    /node\.data_dir/,
  ],
  [
    "no WireGuard",
    { kernelFeatures: [{ name: "wireguard", result: { message: "Unknown device type." } }] },
    "warning wireguard_missing",
    /modprobe wireguard/,
  ],
  [
    "a kernel without packet sockets",
    { kernelFeatures: [{ name: "packet_sockets", result: { message: "Address family not supported by protocol" } }] },
    "warning packet_sockets_missing",
    /modprobe af_packet/,
  ],
];
test("a kernel without WireGuard is no problem if wireguard-go is there", () => {
  const kernelFeatures = [{ name: "wireguard", result: { message: "Unknown device type." } }] as const;
  const tools = [{ name: "wireguard-go", neededFor: "encryption", found: { path: "/usr/bin/wireguard-go" } }];
  assert.deepEqual(problemsOf({ kernelFeatures, tools }), []);
});

for (const [what, facts, result, fix] of cases) {
  test(`a host with ${what} gets one finding with its fix`, () => {
    const problems = problemsOf(facts);
    assert.deepEqual(
      problems.map(({ outcome, finding }) => `${outcome} ${finding}`),
      [result],
    );
    assert.match(problems[0]?.fix ?? "", fix);
  });
}

test("a user who is not root learns what such a node lacks, and nothing fails", () => {
  const groups = { ...good.groups, isWritable: false };
  const problems = problemsOf({ isRoot: false, groups, kernelFeatures: [], ...withoutKvm("refused") });
  assert.deepEqual(
    problems.map(({ outcome, finding }) => `${outcome} ${finding}`),
    ["warning no_jail", "warning kvm_refused", "warning cgroup_not_writable", "warning not_root"],
  );
  assert.match(problems[1]?.fix ?? "", /usermod/);
});

test("what AppArmor denies is not blamed on a container", () => {
  const problems = problemsOf({
    ...withoutKvm("refused"),
    jail: { message: "setpriv: setresuid failed" },
    kernelFeatures: [{ name: "vxlan", result: { message: "Operation not permitted" } }],
    appArmor: confining("/usr/bin/bwrap"),
  });
  assert.deepEqual(
    problems.map(({ outcome, finding, fix }) => `${outcome} ${finding}: ${fix}`),
    ["failed jail_denied_by_apparmor", "warning apparmor_profile", "warning vxlan_missing"].map(
      (it) => `${it}: Load it.`,
    ),
  );
  assert.match(problems[0]?.message ?? "", /setresuid failed; .* confine \/usr\/bin\/bwrap, and it is not loaded$/);
});

test("a bridge is not reported if the firewall lets its traffic pass", () => {
  for (const facts of [
    filteredBy(`${DOCKER_RULES}\n-A FORWARD -i br0 -o br0 -j ACCEPT`),
    filteredBy(`${DOCKER_RULES}\n-A DOCKER-USER -m physdev --physdev-is-bridged -j ACCEPT`),
    filteredBy(DOCKER_RULES.replace("FORWARD DROP", "FORWARD ACCEPT")),
    filteredBy(DOCKER_RULES, ["docker0"]),
    filteredBy(nftTable("inet", 'iifname "br0" oifname "br0" accept')),
    filteredBy(nftTable("ip6")),
  ])
    assert.deepEqual(problemsOf(facts), []);
});

test("only enforced profiles of AppArmor that are attached to a program count", () => {
  const programs = ["/usr/bin/qemu-img", "/usr/bin/etcd", "/usr/sbin/nft", "/usr/bin/xz"];
  const text = `/usr/bin/qemu-* {\n  /usr/bin/xz ix,\n}\nprofile etcd /{usr/,}bin/etcd flags=(attach_disconnected) {\n}\nprofile nft /usr/sbin/nft flags=(complain) {\n}`;
  assert.deepEqual(findConfined(text, programs), programs.slice(0, 2));
});
