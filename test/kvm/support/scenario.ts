/**
 * Hosts for a file of tests. Call one of these functions at its top level:
 *
 *   const host = useHost();               in test/kvm/
 *   const [first, second] = useCluster(); in test/kvm/cluster/, which runs last
 *
 * The first test finds ready nodes with KVM and without VMs. Booting takes minutes, so all files share the hosts: undo
 * what you change in a host, other than VMs. A host has one processor, so it has room for four vCPUs.
 */
import { after, before } from "node:test";
import { waitFor } from "#test/support/wait-for.ts";
import { discardHosts } from "./host-machine.ts";
import { Host } from "./host.ts";
import { readRunSettings } from "./run-settings.ts";

export function useHost(): Host {
  const settings = readRunSettings();
  const host = new Host(settings, 1);
  use([host], async () => {
    // A node cannot leave the cluster that an earlier run has kept.
    if (new Host(settings, 2).isOn) await discardHosts(settings.directory);
    await host.prepare();
  });
  return host;
}

/**
 * The first host is the only server. The processor of the second host lacks `NEWER_FEATURES`, and has `NARROW_ADDRESS_BITS`.
 * @param earlierPackage the path of a package to begin with. The hosts are then new, so that it has written all their data
 */
export function useCluster(earlierPackage?: string): readonly [Host, Host] {
  const settings = readRunSettings();
  const hosts = [new Host(settings, 1), new Host(settings, 2)] as const;
  const [first, second] = hosts;
  use(hosts, async () => {
    if (earlierPackage !== undefined) await discardHosts(settings.directory);
    await Promise.all(hosts.map((host) => host.prepare(earlierPackage)));
    if (!(await first.blixard("node", "list")).includes(second.name)) await formCluster(first, second);
  });
  return hosts;
}

function use(hosts: readonly [Host, ...Host[]], prepare: () => Promise<void>): void {
  const journals = new DisposableStack();
  before(async () => {
    for (const host of hosts) journals.use(host.followJournal());
    await prepare();
    const { vms } = await hosts[0].json<{ vms: { name: string }[] }>("vm", "list");
    if (vms.length > 0) await hosts[0].blixard("vm", "delete", ...vms.map(({ name }) => name), "--force", "--wait");
  });
  after(() => {
    journals.dispose();
    for (const host of hosts) host[Symbol.dispose]();
  });
}

/** As docs/tutorials/form-a-cluster.md says. */
async function formCluster(first: Host, second: Host): Promise<void> {
  // Emulated clocks fall behind from the boot on. Real hosts have NTP.
  await Promise.all([first, second].map((host) => host.run(`date --set=@${Math.floor(Date.now() / 1000)}`)));
  await first.run(
    `sed -i 's/^# bind = .*/bind = "${first.address}:7001"/' /etc/blixard/blixard.toml; systemctl restart blixard`,
  );
  const token = await first.blixard("cluster", "token", "create", "--role", "node");
  await second.run(
    `systemctl stop blixard; blixard node join ${/blx1\.\S+/.exec(token)?.[0]}; systemctl start blixard`,
  );
  await waitFor("the second node", async () => (await first.blixard("node", "list")).includes(second.name));
  await second.waitForKvm();
}
