/** A guest on a bridge of a host whose firewall is that of Docker before 27.3. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { useHost } from "../support/scenario.ts";

const host = useHost();

/** The demo guest has a fixed address beside this one. */
const NEIGHBOR = "10.0.2.2";

test("the doctor warns while the firewall cuts the guest off, and its fix connects the guest again", async (context) => {
  await host.run(`ip link add br0 up type bridge; ip netns add neighbor
    ip link add cable up master br0 type veth peer name eth0 netns neighbor
    ip -n neighbor address add ${NEIGHBOR}/24 dev eth0; ip -n neighbor link set eth0 up`);
  context.after(async () => {
    await host.tryBlixard("vm", "delete", "bridged", "--force", "--wait");
    await host.run(`iptables -P FORWARD ACCEPT; iptables -F FORWARD; rmmod br_netfilter
      ip netns delete neighbor; ip link delete br0`);
  });
  await host.createVm("bridged", "--network", "bridge=br0", "--cmdline", "blixard.network=static");
  const ping = () => host.exec("bridged", `ping -c 1 -W 5 ${NEIGHBOR}`);
  await ping();

  await host.run("modprobe br_netfilter; iptables -P FORWARD DROP");
  await assert.rejects(ping(), /100% packet loss/);
  const report = await host.run("blixard node doctor");
  assert.match(report, /^  warning +bridges +guests on br0 have no network/m);

  await host.run(/`(iptables .*?)`/.exec(report)?.[1] ?? assert.fail(report));
  await ping();
  assert.match(await host.run("blixard node doctor"), /^  ok +bridges +the host's firewall lets/m);
});
