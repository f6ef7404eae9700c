/** The node on a host that enforces the AppArmor profiles of Ubuntu 25.04 and newer: see `HARDENED`. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { waitFor } from "#test/support/wait-for.ts";
import { useHost } from "../support/scenario.ts";

const host = useHost();

const PROFILE = "/etc/apparmor.d/blixard";

/** It returns when the node is ready. The unit has no sandbox, so it is like a shell of root. */
const runNode = (name: string, options = ""): Promise<string> =>
  host.run(`systemd-run --unit=${name} --collect --service-type=notify --property=TimeoutStartSec=infinity \\
    --property=KillMode=mixed --setenv=BLIXARD_NODE__ID=${name} blixard node run --data-dir /var/tmp/${name} ${options}`);

/** A node that is alone sets up no WireGuard. The other one need not keep running. */
async function addOtherNode(): Promise<void> {
  const token = /blx1\.\S+/.exec(await host.blixard("cluster", "token", "create", "--never-server"))?.[0];
  await runNode("other", `--bind 127.0.0.1:7201 --join ${token}`);
  await host.blixard("node", "cordon", "other");
  await host.run("systemctl stop other; rm -rf /var/tmp/other");
}

test("the host's profiles still confine the programs of others", async () => {
  const profiles = await host.run("cat /sys/kernel/security/apparmor/profiles");
  for (const name of ["bwrap", "unshare", "wg", "dnsmasq", "haproxy"])
    assert.match(profiles, new RegExp(`^${name} \\(enforce\\)$`, "m"));
  for (const launcher of ["bwrap --bind / /", "unshare --net"]) {
    const { stderr } = await host.tryRun(`${launcher} setpriv --reuid=65534 true`);
    assert.match(stderr, /Operation not permitted/, launcher);
  }
});

test("a guest with a disk serves a route from an encrypted network with egress, and AppArmor denies nothing", async (context) => {
  const readDenials = () => host.run(`journalctl --boot --output=cat | grep 'apparmor="DENIED"' || true`);
  const earlierDenials = await readDenials();
  await addOtherNode();
  await host.blixard("network", "create", "shop", "--encryption", "on", "--egress");
  const service = ["--network", "shop", "--select", "app=web", "--port", "80", "--check", "tcp"];
  await host.blixard("service", "create", "shop", ...service);
  await host.blixard("route", "create", "shop", "--host", "shop.example.com", "--service", "shop");
  context.after(async () => {
    await host.tryBlixard("vm", "delete", "web", "--force", "--wait");
    for (const kind of ["route", "service", "network"]) await host.blixard(kind, "delete", "shop");
    const remove = () => host.tryBlixard("node", "remove", "other", "--revoke");
    await waitFor("the end of the other node's lease", async () => (await remove()).exitCode === 0);
  });
  await host.createVm("web", "--network", "shop", "--label", "app=web", "--disk", "name=data,size=16MiB,persistent");

  assert.match(await host.exec("web", "echo served >/www/index.html; nslookup -type=a web.shop.internal"), /^Name:/m);
  const request = "busybox wget -q -O - --header 'Host: shop.example.com' http://127.0.0.1/";
  await waitFor("the route", async () => (await host.tryRun(request)).stdout === "served\n");
  // Only wg gives the device this port.
  assert.match(await host.run("ss --udp --listening --numeric --no-header"), /:7002 /);
  const processes = await host.run("ps -e -o label:40,comm");
  for (const program of ["etcd", "qemu-system-x86", "dnsmasq", "slirp4netns", "haproxy"])
    assert.match(processes, new RegExp(`^blixard \\(enforce\\) +${program}$`, "m"));
  assert.equal(await readDenials(), earlierDenials);
  // This host has a newer nft than the other tests of egress.
  assert.doesNotMatch(await host.run("journalctl --boot --unit=blixard --output=cat"), /cannot watch the firewall/);
});

test("if the host's owner has disabled the profile, the doctor names that as the cause, and its fix works", async (context) => {
  context.after(() => host.run(`rm -f /etc/apparmor.d/disable/blixard; apparmor_parser --replace ${PROFILE}`));
  await host.run(`systemctl stop blixard; ln -s ${PROFILE} /etc/apparmor.d/disable/
    printf blixard >/sys/kernel/security/apparmor/.remove`);
  const { exitCode, stdout } = await host.tryRun("blixard node doctor");
  assert.equal(exitCode, 1, stdout);
  assert.match(stdout, /confine \/usr\/bin\/bwrap.*profile blixard is not loaded.*\n +jail_denied_by_apparmor: /);
  assert.doesNotMatch(stdout, /node's container|its container|aa-complain/);

  await host.run(/`(cp .*?)`/.exec(stdout)?.[1] ?? assert.fail(stdout));
  const report = await host.run("blixard node doctor");
  for (const step of ["jail", "kvm", "apparmor", "vxlan", "wireguard", "nftables"])
    assert.match(report, new RegExp(`^  ok +${step} `, "m"));
});

test("a node that no package has installed loads the profile itself", async (context) => {
  await host.run(`systemctl stop blixard; mv ${PROFILE} /var/tmp/
    printf blixard >/sys/kernel/security/apparmor/.remove`);
  context.after(() =>
    host.run(`systemctl stop by-hand; rm -rf /var/tmp/by-hand; mv /var/tmp/blixard ${PROFILE}
      apparmor_parser --replace ${PROFILE}; systemctl start blixard`),
  );
  await runNode("by-hand");
  assert.match(await host.run("ps -C etcd -o label:40="), /^blixard \(enforce\)$/);
});
