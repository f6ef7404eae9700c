/** An encrypted network between two hosts, under the sandbox of the package's units. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { waitFor } from "#test/support/wait-for.ts";
import { useCluster } from "../support/scenario.ts";

const [first, second] = useCluster();

test("guests on two hosts talk through WireGuard, also after the daemons have restarted and the firewall was reloaded", async (context) => {
  await first.blixard("network", "create", "shop", "--encryption", "on");
  context.after(async () => {
    await first.tryBlixard("vm", "delete", "web", "db", "--force", "--wait");
    await first.blixard("network", "delete", "shop");
  });
  await first.createVm("web", "--network", "shop", "--label", "app=web");
  // An emulated host needs more than 12 s to restart the only server. Other guests of the second host would end then.
  await first.createVm("db", "--network", "shop", "--anti-affinity", "app=web", "--on-node-loss", "hold");
  // The largest packet that a guest can send.
  const ping = () => first.exec("web", `ping -c 3 -W 30 -s 1362 -p c0 db`);

  await second.run(
    "setsid tcpdump -i any -U -w /run/seen.pcap udp </dev/null >/run/tcpdump.log 2>&1 & echo $! >/run/tcpdump.pid",
  );
  await waitFor("tcpdump", async () => (await second.run("cat /run/tcpdump.log")).includes("listening"));
  await ping();
  await second.run("sleep 2; kill $(cat /run/tcpdump.pid)");
  // Without -q, tcpdump takes this port for AFS.
  const seen = await second.run("tcpdump -r /run/seen.pcap -n -q -x 'greater 1000' 2>/dev/null; rm /run/seen.pcap");
  assert.match(seen, /\.7002 > .*length 1472/);
  assert.doesNotMatch(seen, /c0c0 c0c0/);
  assert.equal(await second.run("ss --udp --listening --no-header 'sport = :7001'"), "");

  for (const host of [first, second]) await host.run("nft flush ruleset; systemctl restart blixard");
  await Promise.all([first, second].map((host) => host.waitForKvm()));
  await ping();
  for (const name of ["web", "db"]) assert.equal((await first.statusOf(name)).restarts, 0, name);
  assert.doesNotMatch(await second.run("ip -brief link show"), /blixard-|blx/);
});
