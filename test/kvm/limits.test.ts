/** Limits of guests under systemd with cgroup v2, and vhost. The tests follow each other with one VM. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { waitFor } from "#test/support/wait-for.ts";
import { useHost } from "./support/scenario.ts";

const host = useHost();
const GUARDIAN = "/sys/fs/cgroup/system.slice/blixard-guardian.service";
const GROUP = `${GUARDIAN}/blixard-guests/*/`;

/** The share of the host's only processor that the guest gets while this command runs. */
async function shareOfGuest(command: string): Promise<number> {
  const note = `echo $(cut -d ' ' -f 1 /proc/uptime) $(head -n 1 ${GROUP}cpu.stat | cut -d ' ' -f 2)`;
  const [start = 0, usedBefore = 0, end = 0, usedAfter = 0] = (await host.run(`${note}; ${command}; ${note}`))
    .split(/\s+/)
    .map(Number);
  return (usedAfter - usedBefore) / 1e6 / (end - start);
}

test("a guest has a control group of its own, and its tap has vhost and a queue for each vCPU", async (context) => {
  await host.run("ip link add br-limits up type bridge; ip address add 203.0.113.1/24 dev br-limits");
  context.after(() => host.run("ip link delete br-limits"));
  const network = ["--network", "bridge=br-limits", "--cmdline", "blixard.network=none"];
  await host.createVm("busy", "--vcpus", "2", "--disk", "name=data,size=16MiB", "--disk-iops", "10", ...network);
  const pid = await host.pidOf("busy");
  // Threads of the kernel that work for the guest are in its group too.
  const seen = await host.run(
    `grep -x ${pid} ${GROUP}cgroup.procs; cat ${GROUP}cpu.weight ${GROUP}memory.max /proc/${pid}/oom_score_adj`,
  );
  assert.deepEqual(seen.split("\n").map(Number), [pid, 200, 466 * 2 ** 20, 500]);
  assert.equal(await host.run(`ls -l /proc/${pid}/fd | grep -c /dev/vhost-net`), "2");
  assert.match(await host.run(`cat /proc/${pid}/cmdline`), /"aio":"io_uring","cache":\{"direct":true\}/);
  const ping = "ip link set eth0 up; ip address add 203.0.113.2/24 dev eth0; ping -c 1 -W 20 203.0.113.1";
  assert.match(await host.exec("busy", `${ping}; ls /sys/class/net/eth0/queues`), /1 packets received[^]*rx-1/);
  assert.doesNotMatch(await host.blixard("node", "get", host.name), /do not apply/);
});

test("its disk does no more operations than its limit allows", async () => {
  const now = "cut -d ' ' -f 1 /proc/uptime";
  const times = await host.exec(
    "busy",
    `${now}; dd if=/dev/zero of=/dev/sda oflag=direct bs=4k count=30 2>/dev/null; ${now}`,
  );
  const [start = 0, end = 0] = times.split("\n").map(Number);
  assert.ok(end - start > 2.5, times);
});

test("the daemon and the guardian win against a busy guest, and a CPU limit applies at once", async () => {
  await host.exec("busy", "for each in 1 2; do setsid yes >/dev/null 2>&1 </dev/null & done");
  assert.ok((await shareOfGuest("sleep 3")) > 0.4, "it takes what others leave");
  for (const group of ["/sys/fs/cgroup/system.slice/blixard.service", `${GUARDIAN}/blixard-node`]) {
    const share = await shareOfGuest(`timeout 3 sh -c 'echo $$ >${group}/cgroup.procs; exec yes' >/dev/null || true`);
    assert.ok(share < 0.25, `it gets ${share} beside ${group}`);
  }
  await host.blixard("vm", "update", "busy", "--cpu-limit", "0.2");
  await waitFor("the limit", async () => (await host.run(`cat ${GROUP}cpu.max`)) === "20000 100000");
  const share = await shareOfGuest("sleep 3");
  assert.ok(share < 0.25, `it gets ${share}`);
  assert.deepEqual((await host.statusOf("busy")).warnings, []);
});

test("a span of the guest says that the limit held it back, with a link to the command that set it", async () => {
  const [traceId, ids] = ["1".repeat(32), `"traceId":"${"1".repeat(32)}","spanId":"${"1".repeat(16)}"`];
  const times = `"startTimeUnixNano":"'\${start/./}'000","endTimeUnixNano":"'\${EPOCHREALTIME/./}'000"`;
  const body = `'{"resourceSpans":[{"scopeSpans":[{"spans":[{"name":"job",${ids},${times}}]}]}]}'`;
  const send = `wget -qO- --header Content-Type:application/json --post-data ${body} http://localhost:4318/v1/traces`;
  await host.exec("busy", `start=$EPOCHREALTIME; sleep 3; ${send}`);
  const [, cause = ""] = await waitFor("the host's span", async () => {
    const trace = await host.blixard("vm", "trace", "busy", "--id", traceId);
    return (
      /throttled about \d+ m?s: the VM reached its CPU limit of 0.2\n.*linked to cause trace (\w+)/.exec(trace) ??
      undefined
    );
  });
  assert.match(await host.blixard("vm", "trace", "busy", "--id", cause), /blixard vm update/);
});

test("a guest that the kernel kills for memory says so, and its group is removed", async () => {
  // In place of a QEMU that leaks.
  await host.run(`cd ${GROUP}; echo 8M >memory.max`);
  await waitFor("the exit", async () => (await host.statusOf("busy")).lastExit?.cause === "host_out_of_memory");
  await host.blixard("vm", "delete", "busy", "--force", "--wait");
  assert.equal(await host.run(`find ${GUARDIAN}/blixard-guests -mindepth 1 -type d`), "");
});

test("a guardian that root starts by hand keeps its guests at the top of the hierarchy, with a low weight", async (context) => {
  const pid = await host.run("blixard guardian run --data-dir /var/tmp/by-hand >/dev/null 2>&1 & echo $!");
  context.after(() => host.run(`kill ${pid}; sleep 1; rm -rf /var/tmp/by-hand; rmdir /sys/fs/cgroup/blixard-guests`));
  const read = async () =>
    (await host.tryRun("cd /sys/fs/cgroup/blixard-guests; cat cgroup.subtree_control cpu.weight")).stdout;
  await waitFor("the group", async () => (await read()) === "cpu memory\n20\n");
});

test("the doctor finds no fault with this host beside its node, and tells other users to become root", async () => {
  const report = await host.run("blixard node doctor");
  for (const step of [
    "jail",
    "kvm",
    "tun",
    "vhost_net",
    "cgroups",
    "apparmor",
    "port",
    "vxlan",
    "wireguard",
    "conntrack",
  ]) {
    assert.match(report, new RegExp(`^  ok +${step} `, "m"));
  }
  const asUser = await host.run(
    "cd /var/tmp; setpriv --reuid=65534 --regid=65534 --clear-groups env HOME=/var/tmp/none blixard node doctor",
  );
  assert.match(asUser, /kvm_refused: .*usermod[^]*a node of root runs[^]*not_root/);
});
