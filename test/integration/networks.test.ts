/** Networks, rules and services through the commands and a server. The nodes' answers are given by each test. */
import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { withStatus } from "#kinds/plan-object.ts";
import { observeCluster } from "#daemon/server/observe-cluster.ts";
import { networkAddressUtilization, networkServiceMemberCount } from "#gen/telemetry/metrics.ts";
import { addressScope, networkKind } from "#kinds/declared/network/network.ts";
import { serviceKind } from "#kinds/declared/network/service.ts";
import { startApi } from "#test/support/api-server.ts";
import { aTunnel, commandsAt, prepare, prepareShop, quietNode, registerNode } from "#test/support/network-api.ts";
import { outcomesOf } from "#test/support/outcomes.ts";
import { removeVm } from "#test/support/remove-vm.ts";
import { takeOffice } from "#test/support/take-office.ts";

describe("addresses", () => {
  test("VMs and services that two servers create at once fill a range, and no address is held twice", async (context) => {
    const { api, succeed, fail } = await prepare(context);
    const other = commandsAt(await startApi(context, { store: api.store }));
    await succeed("network create shop --range 10.9.0.0/26");
    const lines = Array.from({ length: 61 }, (_, index) =>
      index < 55
        ? `vm create vm-${index} --image demo --network shop`
        : `service create s-${index} --network shop --select a=b --port 80`,
    );
    await Promise.all(lines.map((line, index) => (index % 2 === 0 ? succeed(line) : other.succeed(line))));
    assert.match(
      await fail("vm create more --image demo --network shop"),
      /all 61 addresses of network shop .* are in use/,
    );
    const view = api.cache.snapshot();
    const addresses = [
      ...view.vms().map(({ intent }) => intent.networkAddress?.address),
      ...view.objects(serviceKind).map(({ assigned }) => assigned?.address),
    ];
    assert.equal(new Set(addresses).size, 61);
    assert.equal(view.findVm("more", "default"), undefined);
  });

  test("only one of the VMs that ask two servers for a fixed address gets it", async (context) => {
    const { api, succeed, fail } = await prepare(context);
    const other = commandsAt(await startApi(context, { store: api.store }));
    await succeed("network create shop --range 10.9.0.0/24");
    const create = (name: string, address: string) =>
      `vm create ${name} --image demo --network shop --address ${address}`;
    const outcomes = await outcomesOf(
      [succeed, other.succeed, succeed, other.succeed].map((run, index) => run(create(`db-${index}`, "10.9.0.5"))),
    );
    assert.deepEqual(
      [...api.cache.snapshot().vms()].map(({ intent }) => intent.networkAddress?.address),
      ["10.9.0.5"],
      outcomes.join("\n"),
    );
    for (const [address, reason] of [
      ["10.9.0.5", /10.9.0.5 is already used by VM db-/],
      ["10.9.0.05", /is not an IPv4 address/],
      ["10.9.1.5", /is not in the range 10.9.0.0\/24/],
      ["10.9.0.1", /is the gateway/],
      ["10.9.0.255", /is reserved/],
      ["10.9.0.6 --count 2", /each needs its own address/],
    ] as const)
      assert.match(await fail(create("more", address)), reason);
    assert.match(await fail("vm create more --image demo --address 10.9.0.6"), /needs a private network/);
  });

  test("a running VM holds its next fixed address until its restart, and the old one until its release ends", async (context) => {
    const { succeed, fail, run, addressOf, vmOf } = await prepare(context);
    await succeed("network create shop");
    await succeed("vm create db --image demo --network shop --address 10.150.0.4");
    await run("db", "node-1");
    const create = "vm create other --image demo --network shop --address";
    await succeed("vm update db --address 10.150.0.5");
    assert.equal(addressOf("db"), "10.150.0.4");
    for (const address of ["10.150.0.4", "10.150.0.5"])
      assert.match(await fail(`${create} ${address}`), /used by VM db/);
    await succeed("vm restart db");
    assert.equal(addressOf("db"), "10.150.0.5");
    await run("db", "node-1", { observedRestartGeneration: vmOf("db").intent.restartGeneration });
    assert.match(await fail(`${create} 10.150.0.4`), /used by VM db/);
    await succeed("vm stop db");
    await succeed(`${create} 10.150.0.4`);
    assert.match(await fail("vm update db --address 10.150.0.4"), /used by VM other/);
    await succeed("vm update other --address auto");
    assert.equal(addressOf("other"), "10.150.0.4");
    assert.doesNotMatch(await succeed("vm get other"), /fixed at/);
  });

  test("a VM keeps its address through changes, and gives it up only with its network", async (context) => {
    const { api, succeed, fail, addressOf } = await prepare(context);
    await succeed("network create shop");
    await succeed("network create blog");
    await succeed("vm create web --image demo --network shop");
    const address = addressOf("web") ?? "";
    assert.match(await succeed("vm get web"), new RegExp(`^Address +${address}$`, "m"));
    for (const line of ["vm stop web", "vm update web --label a=b --vcpus 2", "vm start web"]) await succeed(line);
    assert.equal(addressOf("web"), address);
    assert.match(await fail("network delete shop"), /network shop is used by VM web/);

    await succeed("vm update web --network blog");
    assert.match(addressOf("web") ?? "", /^10\.151\./);
    const { id } = api.cache.snapshot().object(networkKind, "default", "shop")?.metadata ?? assert.fail();
    assert.equal(api.cache.snapshot().claims(addressScope(id)).size, 0);
    await succeed("network delete shop");
  });

  test("a running VM stays in its network until its restart, and the next network cannot be deleted before", async (context) => {
    const { succeed, fail, addressOf } = await prepareShop(context);
    await succeed("network create blog");
    const address = addressOf("db");
    await succeed("vm update db --network blog");
    assert.equal(addressOf("db"), address);
    assert.match(await fail("network delete blog"), /is used by VM db/);
    await succeed("vm restart db");
    assert.match(addressOf("db") ?? "", /^10\.151\./);
  });

  test("a VM cannot join a network that does not exist, or one of another project", async (context) => {
    const { succeed, fail } = await prepare(context);
    await succeed("project create blog");
    await succeed("network create shop --project blog");
    assert.match(await fail("vm create web --image demo --network shop"), /there is no network shop \(/);
  });
});

describe("a new network", () => {
  test("is refused if its range contains a node, or if its name means another kind of network", async (context) => {
    const { fail } = await prepare(context, {}, { addresses: ["10.9.3.4"] });
    assert.match(await fail("network create shop --range 10.9.0.0/16"), /contains the address of a node/);
    assert.match(await fail("network create user"), /"user" is not a name for a network/);
  });

  test("is refused with the nodes' reason if none of them can have it", async (context) => {
    const { fail } = await prepare(context, {}, { tunnel: undefined, noTunnelReason: "it does not run as root" });
    assert.match(
      await fail("network create shop"),
      /no node can have private networks \(node-1: it does not run as root\)/,
    );
  });

  test("is encrypted unless the user says otherwise, whatever the nodes have", async (context) => {
    const withoutWireGuard = { tunnel: aTunnel({ wireGuard: undefined }) };
    const { api, succeed, fail } = await prepare(context, {}, withoutWireGuard);
    assert.match(await fail("network create shop"), /no node has WireGuard[^]*wireguard-go/);
    assert.match(await succeed("network create blog --encryption off"), /not encrypted: it was created with encr/);
    await registerNode(api, { id: "node-3" });
    assert.doesNotMatch(await succeed("network create shop"), /warning/);
    assert.match(await succeed("network list"), /^blog +\S+ +no +no .*\nshop +\S+ +no +yes /m);
  });

  test("is encrypted on a single node too, which needs no WireGuard for that", async (context) => {
    const { api, succeed } = await prepare(context, {}, { tunnel: undefined });
    await registerNode(api, { id: "node-3", tunnel: aTunnel({ wireGuard: undefined }) });
    assert.doesNotMatch(await succeed("network create shop"), /warning/);
    assert.match(await succeed("network list"), /^shop +\S+ +no +yes /m);
  });

  test("gets an MTU that suits the smallest node, unless it names one", async (context) => {
    const { api, succeed, fail } = await prepare(context, {}, { tunnel: aTunnel({ mtuBytes: 9_000 }) });
    async function mtuOf(name: string, ...options: string[]) {
      await succeed(["network create", name, ...options].join(" "));
      return /MTU of guests:? +(\d+)/.exec(await succeed(`network get ${name}`))?.[1];
    }
    assert.deepEqual([await mtuOf("usual"), await mtuOf("jumbo", "--mtu 8890")], ["1390", "8890"]);
    await registerNode(api, { id: "node-3", tunnel: aTunnel({ mtuBytes: 1_400 }) });
    assert.deepEqual([await mtuOf("shop"), await mtuOf("blog", "--encryption off")], ["1290", "1350"]);
    assert.match(await fail("network create tiny --mtu 100"), /576 to 8950/);
  });
});

describe("rules and services", () => {
  test("`network allow` creates one rule however often it runs, and `network revoke` deletes it", async (context) => {
    const { succeed, fail } = await prepareShop(context);
    const options = "shop --from app=web --to app=db --port 5432";
    assert.match(
      await succeed(`network allow ${options}`),
      /^rule shop-web-to-db-\w+ allows connections from app=web to app=db on port 5432\n$/,
    );
    assert.match(await succeed(`network allow ${options}/tcp`), /already allows/);
    assert.match(await succeed(`network revoke ${options}`), /is deleted/);
    assert.match(await fail(`network revoke ${options}`), /network shop has no rule from app=web/);
  });

  test("a selector that matches nothing gets a warning, and settings that cannot work are refused", async (context) => {
    const { succeed, fail } = await prepareShop(context);
    assert.match(await succeed("network allow shop --to app=bd"), /warning: No VM in network shop matches app=bd now/);
    const service = "service create web --network shop --select app=wbe --port 80";
    for (const [line, reason] of [
      ["network allow shop --port 70000", /"70000" is not a port/],
      ["network allow shop --from outside --from app=web", /clients from outside have no labels/],
      [`${service} --publish 192.0.2.9:80`, /not every node can listen/],
      [`${service} --address 10.150.0.9`, /is inside the private network/],
      [`${service} --address 10.0.0.1`, /a node has this address/],
      [`${service} --check http://localhost/`, /is not a check/],
      [`${service} --protocol udp --check tcp`, /checks use TCP/],
    ] as const) {
      assert.match(await fail(line), reason);
    }
    assert.match(await succeed(service), /warning: No VM in network shop matches app=wbe now/);
  });

  test("a published port belongs to one service or VM", async (context) => {
    const { succeed, fail, run } = await prepareShop(context);
    await succeed("vm create old --image demo --publish 0.0.0.0:9090:80");
    await run("old", "node-1");
    const create = (name: string, port: number) =>
      `service create ${name} --network shop --select app=web --port 80 --publish ${port}`;
    await succeed(create("web", 8080));
    assert.match(await fail(create("second", 8080)), /port 8080\/tcp is already used by service web/);
    assert.match(await fail(create("second", 9090)), /port 9090\/tcp is already used by VM old/);

    const other = (name: string, options: string) =>
      `service create ${name} --network shop --select app=web ${options}`;
    await succeed(other("first", "--port 80 --address 192.0.2.50"));
    await succeed(other("second", "--port 80 --address 192.0.2.51"));
    await succeed(other("everywhere", "--port 80 --publish 0.0.0.0:81"));
    assert.match(await fail(other("third", "--port 80 --publish 0.0.0.0:80")), /80\/tcp is already used by service/);
    assert.match(await fail(other("third", "--port 81 --address 192.0.2.52")), /used by service everywhere/);
  });

  test("a VM gets connections while it is ready and passes the check, and none once it is asked to stop", async (context) => {
    const { api, succeed, run } = await prepareShop(context);
    await succeed("service create web --network shop --select app=web --port 80 --check http:/healthz");
    const serviceId = api.cache.snapshot().object(serviceKind, "default", "web")?.metadata.id ?? "";
    const check = { serviceId, serviceName: "web", timeMs: 1_800_000_000_000 };
    assert.match(
      await succeed("service get web"),
      /web-1 at \S+ on node-1 gets no connections: its check has not run yet/,
    );
    await run("web-1", "node-1", { checks: [{ ...check, isPassing: false, message: "status 503" }] });
    assert.match(await succeed("service get web"), /gets no connections: its check fails: status 503/);
    assert.match(await succeed("vm get web-1"), /^Checks +web fails since \S+: status 503$/m);
    await run("web-1", "node-1", { checks: [{ ...check, isPassing: true, message: "" }] });
    assert.match(await succeed("service get web"), /Serving +1 of 1\n/);
    await succeed("vm restart web-1");
    assert.match(await succeed("service get web"), /gets no connections: it is about to stop/);
  });

  test("a check without a result is no warning at first, but is one after a minute", async (context) => {
    const { api, succeed } = await prepareShop(context);
    const created = await succeed("service create web --network shop --select app=web --port 80 --check tcp");
    assert.doesNotMatch(created, /warning/);
    const view = api.cache.snapshot();
    const service = view.object(serviceKind, "default", "web") ?? assert.fail();
    assert.deepEqual(serviceKind.warnings?.(withStatus(view, serviceKind, service, Date.now() + 61_000)), [
      "Connections go to 0 of 1 VM. web-1 gets none: its node reports no result of its check.",
    ]);
  });
});

test("servers report how many VMs each service has, and how full each network is", async (context) => {
  const { api, succeed } = await prepareShop(context);
  await succeed("vm create web-2 --image demo --network shop --label app=web");
  await succeed("service create web --network shop --select app=web --port 80");
  using _ = observeCluster(api.cache, api.telemetry);
  await api.telemetry.collect();
  const series = api.telemetry.series(networkServiceMemberCount);
  const counts = series.map(({ attributes, value }) => [attributes["blixard.service.member.state"], value]);
  assert.deepEqual(Object.fromEntries(counts), { serving: 1, idle: 1 });
  assert.equal(api.telemetry.series(networkAddressUtilization)[0]?.value, 4 / 65_023);
});

describe("explain connection", () => {
  test("says what egress reaches, for a network and for a VM with its own", async (context) => {
    const { succeed, fail, run } = await prepareShop(context);
    const ranges = "--egress-range 10.0.0.0/24";
    await succeed(`network update shop --egress ${ranges}`);
    await succeed(`vm create alone --image demo ${ranges}`);
    await run("alone", "node-1");
    await succeed("service create web --network shop --select app=web --port 80 --address 10.0.0.50");
    for (const vm of ["web-1", "alone"]) {
      for (const open of ["203.0.113.9:443", "10.0.0.9:22", "wiki:80", "example.org:443"])
        assert.match(await succeed(`explain connection ${vm} ${open}`), /may reach/);
      for (const [closed, reason] of [
        ["10.0.0.1:8080", /never reach a node/],
        ["10.0.0.50:7001", /never reach a node/],
        ["192.168.1.1:80", /is private[^]*--egress-range/],
        ["169.254.169.254:80", /metadata/],
        ["203.0.113.9:7002/udp", /tunnels/],
      ] as const)
        assert.match(await fail(`explain connection ${vm} ${closed}`), reason);
    }
    assert.match(await succeed("explain connection alone 10.0.0.50:80"), /may reach/);
  });

  test("follows a guest to the published addresses of its own network, where it is a client outside", async (context) => {
    const { succeed, fail } = await prepareShop(context);
    await succeed(
      "service create web --network shop --select app=web --port 80 --publish 0.0.0.0:88 --address 10.0.0.50",
    );
    const lines = ["10.0.0.50:88", "10.0.0.1:88"].map((target) => `explain connection web-1 ${target}`);
    for (const line of lines) assert.match(await fail(line), /has no egress[^]*Connect to web:80/);
    await succeed("network update shop --egress");
    for (const line of lines) assert.match(await succeed(line), /^web-1 can reach/);
    await succeed("network allow shop --from app=web --to app=web");
    for (const line of lines) assert.match(await fail(line), /no rule allows a client outside to reach web-1/);
  });

  test("knows what is answered without a rule: the gateway, a ping of a service, and the guest itself", async (context) => {
    const { succeed, fail, run } = await prepareShop(context);
    await succeed("service create data --network shop --select app=db --port 5432");
    await succeed("network allow shop --from nobody");
    await succeed("vm create queue --image demo --network shop --hostname db");
    await run("queue", "node-1");
    for (const target of ["10.150.0.1:53", "10.150.0.1:53/udp", "10.150.0.1:icmp", "data:icmp", "queue:80", "db:80"])
      assert.match(await succeed(`explain connection queue ${target}`), /^queue can reach/);
    assert.match(await fail("explain connection queue 10.150.0.1:22"), /gateway, which answers only/);
    assert.match(await fail("explain connection web-1 db:80"), /no rule allows/);
  });

  test("follows the whole way, and names the rule that allows it and who changed that", async (context) => {
    const { succeed, addressOf } = await prepareShop(context);
    await succeed("network allow shop --from app=web --to app=db --port 5432 --name web-to-db");
    const text = await succeed("explain connection web-1 db.shop.internal:5432");
    assert.equal(
      text.replace(/changed \S+/, "changed TIME").replace(/trace \w+/, "trace ID"),
      `web-1 can reach db.shop.internal:5432

ok       source   web-1 has the address ${addressOf("web-1")} in network shop
ok       name     db.shop.internal is VM db, at ${addressOf("db")}
ok       rule     rule web-to-db (from app=web to app=db on port 5432) allows it
                  last changed TIME by owner, trace ID
ok       path     full packets get from node-1 to node-2 and back
ok       port     a program in db accepts connections at port 5432
`,
    );
  });

  test("stops at a name, a service or a rule, and the command that it suggests removes the obstacle", async (context) => {
    const { succeed, fail, run } = await prepareShop(context);
    await succeed("network create blog");
    await succeed("vm create other --image demo --network blog");
    await succeed("network allow shop --from app=admin --to app=db");
    await succeed("service create data --network shop --select app=db --port 5000 --target-port 5432");
    assert.match(await fail("explain connection web-1 bd:5432"), /network shop has no VM or service named bd/);
    assert.match(await fail("explain connection web-1 other:22"), /other is not in network shop/);
    assert.match(await fail("explain connection web-1 data:5432"), /service data answers at port 5000, not at 5432/);
    for (const line of ["web-1 data:5000", "web-1 example.org:443", "outside data:5000"]) {
      const hint = /`blixard (.*?)`/.exec(await fail(`explain connection ${line}`))?.[1];
      await succeed(hint ?? "");
    }
    assert.match(await succeed("explain connection web-1 data:5000"), /service data sends it to db\n/);
    assert.match(await succeed("explain connection web-1 example.org:443"), /^web-1 may reach/);
    assert.match(
      await fail("explain connection outside data:5000"),
      /no rule allows a client outside to reach db at port 5432/,
    );
    await run("db", "node-2", { state: "failed", message: "the guest panicked" });
    assert.match(
      await fail("explain connection web-1 data:5000"),
      /no VM of service data takes connections \(db: it is failed\)/,
    );
    assert.match(await fail("explain connection web-1 db:5432"), /db is failed: the guest panicked/);
  });

  test("reports a blocked path before the port, and a port at which nothing listens", async (context) => {
    let state: "blocked" | "good" = "blocked";
    const { fail } = await prepareShop(context, {
      probePath: async (_from, _networkId, nodeId) => ({ nodeId, state, message: "Open UDP port 7002." }),
      probePort: async () => ({ state: "refused" }),
    });
    assert.match(
      await fail("explain connection web-1 db:5432"),
      /BLOCKED +path +no packets get from node-1 to node-2 and back\n +Open UDP port 7002\.\n$/,
    );
    state = "good";
    assert.match(
      await fail("explain connection web-1 db:5432"),
      /^web-1 cannot reach db:5432: nothing in db listens at port 5432/,
    );
  });

  test("names a program that listens only at localhost, or at another port", async (context) => {
    let listeners = [{ port: 5432, isLocal: true }];
    const { succeed, fail, run, api } = await prepareShop(context, {
      probePort: async () => ({ state: "refused", listeners }),
    });
    await succeed("service create data --network shop --select app=db --port 80:5432 --check tcp --publish 8080");
    await succeed("route create data --host data.test --service data");
    const serviceId = api.cache.snapshot().object(serviceKind, "default", "data")?.metadata.id ?? "";
    await run("db", "node-2", {
      checks: [{ serviceId, serviceName: "data", isPassing: false, message: "connection refused", timeMs: 0 }],
    });
    assert.match(await succeed("service get data"), /no program listens at port 5432, or only at 127\.0\.0\.1/);
    await succeed("vm create alone --image demo --publish 9090:5432");
    await run("alone", "node-1");
    const ways = ["http://data.test --resolve 10.0.0.1", "web-1 data:80", "outside data:8080", "web-1 db:5432"];
    for (const way of [...ways, "outside alone:9090"]) {
      assert.match(
        await fail(`explain connection ${way}`),
        /^.* cannot reach .*listens at port 5432 only on localhost[^]*Let the program listen at 0\.0\.0\.0/,
      );
    }
    listeners = [{ port: 3000, isLocal: false }];
    for (const way of ways)
      assert.match(await fail(`explain connection ${way}`), /db listens at port 5432; the guest listens at port 3000/);
  });

  test("does not call a connection possible if a node could not test it", async (context) => {
    const { succeed } = await prepareShop(context, { probePort: () => Promise.reject(new Error("timed out")) });
    assert.match(
      await succeed("explain connection web-1 db:5432"),
      /^web-1 may reach db:5432: node-2 could not test it/,
    );
  });
});

test("`network flows` adds up the nodes' flows by name, and `network check` fails with their problems", async (context) => {
  const flow = { protocol: "tcp", port: 5432, verdict: "allowed", packets: 2, bytes: 1024 } as const;
  const { succeed, fail, addressOf } = await prepareShop(context, {
    async inspect(nodeId) {
      const [sourceAddress = "", targetAddress = ""] = ["web-1", "db"].map(addressOf);
      const flows = [{ ...flow, sourceAddress, targetAddress }];
      if (nodeId === "node-1") return { ...quietNode, flows };
      const refused = { ...flow, sourceAddress: "169.254.0.1", targetAddress, verdict: "refused" } as const;
      return { ...quietNode, flows: [...flows, refused], problems: ["port 8080 is taken"] };
    },
  });
  assert.match(
    await succeed("network flows shop"),
    /^outside +db +5432\/tcp +refused +2 .*\nweb-1 +db +5432\/tcp +allowed +4 +2 KiB\n/m,
  );
  assert.doesNotMatch(await succeed("network flows shop --refused"), /allowed/);
  assert.match(
    await fail("network check shop"),
    /^node-1 +works .*\nnode-2 +has problems .*\n\nnode-2: port 8080 is taken\n/m,
  );
});

test("`network flows` names a deleted VM, and tells it from a new one with its name", async (context) => {
  const sources: string[] = [];
  const flow = { protocol: "tcp", port: 5432, verdict: "allowed", packets: 2, bytes: 1024 } as const;
  const { api, succeed, addressOf, vmOf } = await prepareShop(context, {
    async inspect(nodeId) {
      const flows = sources.map((sourceAddress) => ({ ...flow, sourceAddress, targetAddress: addressOf("db") ?? "" }));
      return { ...quietNode, flows: nodeId === "node-2" ? flows : [] };
    },
  });
  await succeed("vm create run --image demo --network shop");
  sources.push(addressOf("run") ?? "");
  const stored = api.cache.snapshot().intents.get(vmOf("run").intent.id) ?? assert.fail();
  const revision = await removeVm(api.store, await takeOffice(api.store), stored);
  await api.cache.waitForRevision(revision ?? assert.fail(), context.signal);
  await succeed("vm create run --image demo --network shop");
  sources.push(addressOf("run") ?? "");
  assert.match(await succeed("network flows shop"), /^run \(deleted\) +db +5432\/tcp +allowed +2 .*\nrun +db /m);
});
