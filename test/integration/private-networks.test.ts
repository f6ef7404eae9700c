/** Private networks in the real kernel, on three nodes. Namespaces stand in for machines and guests. */
import assert from "node:assert/strict";
import { after, afterEach, before, describe, it } from "node:test";
import fc from "fast-check";
import { networkPathState, networkRuleHits, vmNetworkDrops } from "#gen/telemetry/metrics.ts";
import type { NetworkRule } from "#model/network/network.ts";
import { planConnection } from "#model/network/plan-connection.ts";
import { parseLabelTerm } from "#model/vm/label-term.ts";
import { skipWithoutRoot } from "#test/support/capability.ts";
import { ipIn, runIn } from "#test/support/network-lab.ts";
import {
  aMember,
  aNetwork,
  aService,
  createNetworkScene,
  type NetworkScene,
  type SceneGuest,
  type SceneNode,
  TUNNEL_PORT,
} from "#test/support/network-scene.ts";
import { waitFor } from "#test/support/wait-for.ts";
import { guestMacAddress, TAP_ADDRESS } from "#network/guest-interface.ts";
import { planNeighbors } from "#network/plan/neighbors.ts";
import { TABLE_NAME } from "#network/plan/plan-transactions.ts";

/** For an answer that must not come. */
const SILENCE = { timeoutMs: 300 };
const SERVICE = { address: "10.9.255.1", port: 8080 };
const { signal } = new AbortController();

const selector = (...terms: string[]) => terms.flatMap((term) => parseLabelTerm(term) ?? []);
const tcp = (port: number) => ({ protocol: "tcp", first: port, last: port }) as const;
const at = ({ address }: SceneGuest, port = 80) => ({ address, port });
const aRule = (id: string, values: Partial<NetworkRule>): NetworkRule => ({
  ...{ id, name: id, networkId: "shop", from: selector("app=web"), to: selector("app=db"), ports: [tcp(80)] },
  ...values,
});

let scene: NetworkScene;
let one: SceneNode, two: SceneNode, three: SceneNode;
let web: SceneGuest, db: SceneGuest, other: SceneGuest;
let ruleIds: string[] = [];

async function setRules(...rules: NetworkRule[]): Promise<void> {
  const gone = ruleIds.map((id) => [id, undefined] as const);
  ruleIds = rules.map(({ id }) => id);
  await scene.change({ rules: Object.fromEntries([...gone, ...rules.map((rule) => [rule.id, rule] as const)]) });
}

async function setService(...members: SceneGuest[]): Promise<void> {
  for (const guest of [web, db, other]) {
    await scene.changeMember(guest.id, { serviceIds: members.includes(guest) ? ["tcp", "udp"] : [] });
  }
}

async function metric(
  node: SceneNode,
  descriptor: Parameters<SceneNode["telemetry"]["series"]>[0],
  ...values: string[]
) {
  await node.telemetry.collect();
  const isWanted = (attributes: object): boolean => values.every((value) => Object.values(attributes).includes(value));
  return node.telemetry.series(descriptor).find(({ attributes }) => isWanted(attributes))?.value ?? 0;
}

describe("a private network", { skip: skipWithoutRoot(), timeout: 600_000 }, () => {
  before(async () => {
    scene = await createNetworkScene(3, { checkIntervalMs: 2_000 });
    [one, two, three] = scene.nodes as [SceneNode, SceneNode, SceneNode];
    await scene.change({
      networks: { shop: aNetwork() },
      services: {
        tcp: aService("tcp", { address: SERVICE.address }),
        udp: aService("udp", { address: "10.9.255.2", protocol: "udp" }),
      },
    });
    web = await scene.addGuest("web", one, { address: "10.9.0.11", labels: { app: "web" } });
    db = await scene.addGuest("db", two, { address: "10.9.0.12", labels: { app: "db" } });
    other = await scene.addGuest("other", two, { address: "10.9.0.13" });
  });
  afterEach(async () => {
    for (const node of scene.nodes) if (node.isCutOff) await node.reconnect();
    if (ruleIds.length > 0) await setRules();
    for (const node of scene.nodes) assert.deepEqual((await node.plane.inspect("shop"))?.problems, []);
  });
  after(() => scene[Symbol.asyncDispose]());

  describe("its borders and rules", testBorders);
  describe("connections that begin or end during a move", testLifeOfConnections);
  describe("a VM that leaves the same node twice", testRepeatedMoves);
  describe("its services, moves and faults", testChanges);
});

function testBorders(): void {
  it("connects VMs on one node and on two, and the host gets no interface or route", async () => {
    assert.equal(await web.call("tcp", at(db)), "db sees 10.9.0.11");
    assert.equal(await other.call("tcp", at(db)), "db sees 10.9.0.13");
    assert.equal(await db.call("udp", at(web)), "web sees 10.9.0.12");
    assert.deepEqual((await ipIn(one.machine.path, "link show")).match(/(?<=^\d+: )\w+/gm), ["lo", "lan"]);
    assert.match(await ipIn(one.machine.path, "route show"), /^192\.0\.2\.0\/24 dev lan[^\n]*\n$/);
  });

  it("is sealed from the host, and from a network with the same range", async (context) => {
    context.after(() => scene.change({ networks: { twin: undefined } }));
    await scene.change({ networks: { twin: aNetwork({ id: "twin", tunnelId: 2 }) } });
    const first = await scene.addGuest("first", one, { networkId: "twin", address: "10.9.0.21" });
    await scene.addGuest("second", two, { networkId: "twin", address: db.address });
    assert.equal(await first.call("tcp", at(db)), "second sees 10.9.0.21");
    assert.equal(await web.call("tcp", at(db)), "db sees 10.9.0.11");
    assert.doesNotMatch(await first.call("tcp", { ...at(web), ...SILENCE }), /sees/);
    await one.machine.call("serve", { name: "host", port: 80 });
    assert.equal(await web.call("tcp", { address: one.machine.address, port: 80 }), "ECONNREFUSED");
    assert.equal(await one.machine.call("tcp", at(web)), "ENETUNREACH");
    await scene.change({ networks: { twin: undefined }, members: { first: undefined, second: undefined } });
    await waitFor("its link is down", async () => (await ipIn(first.path, "link show")).includes("NO-CARRIER"));
  });

  it("drops and counts what a guest sends with the address of another", async () => {
    await ipIn(other.path, `address add ${web.address}/32 dev lo`);
    await other.call("udp", { ...at(db, 81), from: web.address, ...SILENCE });
    await ipIn(other.path, `address delete ${web.address}/32 dev lo`);
    assert.ok((await two.plane.inspect("shop"))?.flows.every(({ port }) => port !== 81));
    await waitFor("it is counted", async () => (await metric(two, vmNetworkDrops, "other", "spoofed")) > 0);
  });

  it("gives a guest that claims the address and the MAC address of another none of its packets", async () => {
    const thief = await scene.addGuest("thief", two, { address: "10.9.0.66" });
    await ipIn(
      thief.path,
      `link set dev eth0 address ${guestMacAddress("db")}`,
      `address add ${db.address}/32 dev eth0`,
    );
    await ipIn(thief.path, "neighbor flush dev eth0");
    // It asks with ARP for its gateway, in the name of the other.
    await thief.call("udp", { ...at(web, 81), from: db.address, ...SILENCE });
    for (const guest of [web, other]) assert.equal(await guest.call("tcp", at(db)), `db sees ${guest.address}`);
    await scene.change({ members: { thief: undefined } });
  });

  it("lets no guest answer the DHCP client of another", async () => {
    for (const port of [68, 69]) await db.call("serve", { name: "db", port });
    assert.equal(await web.call("udp", at(db, 69)), "db sees 10.9.0.11");
    assert.doesNotMatch(await web.call("udp", { ...at(db, 68), ownPort: 67, ...SILENCE }), /sees/);
  });

  it("lets only nodes reach the tunnel's port, also after the host's firewall was reloaded", async () => {
    const stranger = await scene.lab.addMachine(9);
    const dropped = async () =>
      /dport \d+ .* packets (\d+)/.exec(await runIn(two.machine.path, ["nft", "list ruleset"]))?.[1];
    const firewall =
      "flush ruleset\ntable ip filter { chain forward { type filter hook forward priority 0; policy drop; }; }";
    await runIn(two.machine.path, ["nft", "-f", "-"], firewall);
    assert.equal(await web.call("tcp", at(db)), "db sees 10.9.0.11");
    assert.equal(await waitFor("the rules are back", dropped), "0");
    await stranger.call("scatter", { address: two.machine.address, port: TUNNEL_PORT, count: 1 });
    await waitFor("the packet is dropped", async () => (await dropped()) === "1");
    const send = `echo > /dev/udp/${two.machine.address}/${TUNNEL_PORT}`;
    await assert.rejects(runIn(one.machine.path, ["setpriv", "--reuid=65534", "bash", "-c", send]), /not permitted/);
  });

  it("keeps the hypervisors, which run in its namespace, from using it", async () => {
    const send = ["bash", "-c", `echo > /dev/udp/${db.address}/80`];
    await runIn(db.routerPath, send);
    await assert.rejects(runIn(db.routerPath, ["setpriv", "--reuid=65534", ...send]), /not permitted/);
  });

  it("admits to a VM that a rule names only what rules allow, and shows both", async () => {
    await setRules(aRule("web-to-db", {}));
    assert.equal(await web.call("tcp", at(db)), "db sees 10.9.0.11");
    assert.equal(await other.call("tcp", at(db)), "ECONNREFUSED");
    assert.equal(await web.call("udp", at(db)), "EHOSTUNREACH");
    assert.equal(await db.call("tcp", at(web)), "web sees 10.9.0.12");
    const { flows = [] } = (await two.plane.inspect("shop")) ?? {};
    const lines = flows.map(
      (flow) => `${flow.sourceAddress} ${flow.targetAddress} ${flow.protocol} ${flow.port} ${flow.verdict}`,
    );
    assert.ok(
      lines.includes("10.9.0.11 10.9.0.12 tcp 80 allowed") && lines.includes("10.9.0.13 10.9.0.12 tcp 80 refused"),
    );
    await waitFor("the hit is counted", async () => (await metric(two, networkRuleHits, "web-to-db")) === 1);
    await waitFor("both refusals are counted", async () => (await metric(two, vmNetworkDrops, "db", "refused")) === 2);
  });

  it("gives the same answers as `planConnection`", async () => {
    await db.call("serve", { name: "db", port: 90 });
    const terms = fc.subarray(["a", "!a", "a=1", "a!=1", "b"], { maxLength: 2 }).map((some) => selector(...some));
    const labels = fc.dictionary(fc.constantFrom("a", "b"), fc.constantFrom("1", "2"));
    const ports = fc.subarray([
      tcp(80),
      { protocol: "udp", first: 80, last: 95 },
      { ...tcp(0), protocol: "icmp" },
    ] as const);
    const rules = fc.array(fc.record({ from: fc.oneof(terms, fc.constant("outside" as const)), to: terms, ports }), {
      maxLength: 3,
    });
    // Clients of published services come from a node's own address.
    const nodeAddress = planNeighbors([
      { id: one.id, address: "", port: 0, wireGuard: undefined, isHealthy: true },
    ]).get(one.id)?.innerAddress;
    await using proxy = await scene.lab.enter(web.routerPath);
    const published = { hostAddress: "0.0.0.0", hostPort: 8080 };
    const ways = [
      ["tcp", 80],
      ["tcp", 90],
      ["udp", 90],
    ] as const;
    const services = ways.map(([protocol, targetPort], index) =>
      aService(`published-${index}`, { address: `10.9.254.${index + 1}`, protocol, targetPort, published }),
    );
    three.isCutOff = true;
    await scene.change({ services: Object.fromEntries(services.map((each) => [each.id, each])) });
    const property = fc.asyncProperty(labels, labels, rules, async (from, to, values) => {
      const all = values.map((each, index) => aRule(`rule-${index}`, each));
      await Promise.all([
        setRules(...all),
        scene.changeMember("web", { labels: from }),
        scene.changeMember("db", { labels: to }),
      ]);
      for (const [client, source] of [[web, from] as const, [proxy, "outside"] as const]) {
        for (const [protocol, port] of ways) {
          const answer = await client.call(protocol, {
            ...at(db, port),
            from: client === web ? web.address : (nodeAddress ?? ""),
          });
          const { kind } = planConnection(all, { from: source, to, protocol, port });
          assert.match(
            answer,
            kind === "refused" ? /^E/ : /^db sees/,
            `${JSON.stringify(source)} to ${protocol} ${port}`,
          );
        }
      }
    });
    await fc.assert(property, { numRuns: 10 });
    await scene.change({ services: Object.fromEntries(services.map(({ id }) => [id, undefined])) });
    await three.reconnect();
    await scene.changeMember("web", { labels: { app: "web" } });
    await scene.changeMember("db", { labels: { app: "db" } });
  });

  it("ends a connection when its rule or its label is removed, whichever end speaks, and no other", async () => {
    const others = aRule("others", { from: selector("!app") });
    await setRules(aRule("web-to-db", {}), others);
    await other.call("tcp", { ...at(db), name: "bystander" });
    await web.call("tcp", { ...at(db), name: "first" });
    await scene.changeMember("web", { labels: { app: "old" } });
    assert.equal(await web.call("ping", { name: "first" }), "ECONNRESET");
    await scene.changeMember("web", { labels: { app: "web" } });
    await web.call("tcp", { ...at(db), name: "second" });
    await setRules(others);
    assert.equal(await db.call("ping", { name: "accepted 80" }), "ECONNRESET");
    assert.equal(await other.call("ping", { name: "bystander" }), "pong");
  });

  it("has not mistaken any of this for damage", () => {
    const logs = scene.nodes.flatMap(({ telemetry }) => telemetry.logs);
    assert.deepEqual(
      logs.filter(({ message }) => message.includes("another program")),
      [],
    );
  });
}

type End = "client" | "server";

/** Where a connection stands when the move begins. */
interface Stage {
  readonly name: string;
  /** The ends that have closed, in order. */
  readonly closes: readonly End[];
  /** The end that misses packets, as a halted guest does, and which ones. */
  readonly loses?: readonly [End, string];
  /** It misses the last of `closes`. */
  readonly isUnheard?: true;
}

const FIN = "tcp flags & fin == fin";
const stages: readonly Stage[] = [
  { name: "the SYN is lost", closes: [], loses: ["server", ""] },
  { name: "the answer to the SYN is lost", closes: [], loses: ["client", ""] },
  { name: "the handshake is not complete", closes: [], loses: ["server", "tcp flags == ack"] },
  ...(["client", "server"] as const).flatMap((first): Stage[] => {
    const second = first === "client" ? "server" : "client";
    return [
      { name: `the ${first} has closed`, closes: [first] },
      { name: `the FIN of the ${first} is lost`, closes: [first], loses: [second, FIN], isUnheard: true },
      // Routers take the second FIN for that of the other end.
      { name: `the ${first} sent its FIN twice`, closes: [first], loses: [second, `${FIN} numgen inc mod 999 0`] },
      { name: `the FIN of the ${second} is lost last`, closes: [first, second], loses: [first, FIN], isUnheard: true },
      { name: `the last ACK to the ${second} is lost`, closes: [first, second], loses: [second, "tcp flags == ack"] },
    ];
  }),
];

function testLifeOfConnections(): void {
  const PORT = 85;
  const service = { address: "10.9.255.3", port: 8080 };
  let nextPort = 20_000;
  // A namespace is not halted while it moves, so it would give up asking for its neighbors.
  const neighbors = (verb: string): string[] =>
    [db, service].map(({ address }) => `neighbor ${verb} ${address} lladdr ${TAP_ADDRESS} dev eth0`);

  before(async () => {
    await db.call("accept", { port: PORT });
    await scene.change({ services: { slow: aService("slow", { address: service.address, targetPort: PORT }) } });
    await scene.changeMember("db", { serviceIds: ["slow"] });
    await ipIn(web.path, ...neighbors("replace"));
    // It would also forget a handshake whose answer it cannot send.
    await runIn(db.path, ["sh", "-c", "echo 2 > /proc/sys/net/ipv4/tcp_syncookies"]);
  });
  after(() => Promise.all([ipIn(web.path, ...neighbors("delete")), scene.move(web, one)]));

  async function moveAtEveryStage(guest: SceneGuest, to: SceneNode): Promise<void> {
    await setRules(aRule("web-to-db", { ports: [tcp(PORT)] }), aRule("nobody", { from: selector("none"), to: [] }));
    const guests = { client: web, server: db };
    const otherEnd = { client: db, server: web };
    const all = [at(db, PORT), service].flatMap((target) =>
      stages.map((stage) => ({ stage, target, name: nextPort++ })),
    );
    for (const [end, field] of Object.entries({ client: "dport", server: "sport" })) {
      const drops = all.flatMap(({ stage: { loses }, name }) =>
        loses?.[0] === end ? `tcp ${field} ${name} ${loses[1]} drop;` : [],
      );
      const table = `table ip loss { chain input { type filter hook input priority 0; ${drops.join(" ")} }; }`;
      await runIn(guests[end as End].path, ["nft", "-f", "-"], table);
    }
    await Promise.all(
      all.map(async ({ stage: { closes, isUnheard }, target, name }) => {
        await web.call("dial", { ...target, name });
        for (const end of closes) {
          await guests[end].call("close", { name });
          if (!isUnheard || end !== closes.at(-1)) assert.equal(await otherEnd[end].call("closed", { name }), "closed");
        }
      }),
    );
    await scene.move(guest, to);
    // The other end may work for a while before it closes.
    const entries = await runIn(web.routerPath, ["conntrack", "--dump", "--output", "save"]);
    const isAboutToExpire = ({ name }: { name: number }) => new RegExp(`-t 1?\\d .* --sport ${name} `).test(entries);
    assert.deepEqual(all.filter(isAboutToExpire), []);

    for (const { path } of [web, db]) await runIn(path, ["nft", "delete table ip loss"]);
    await Promise.all(
      all.flatMap(({ stage, target, name }) =>
        (["client", "server"] as const).map(async (end) => {
          void guests[end].call("close", { name });
          assert.equal(await otherEnd[end].call("closed", { name }), "closed", `${stage.name}, to ${target.address}`);
        }),
      ),
    );
    const open = ["ss", "-Htn", `( sport = ${PORT} or dport = ${PORT} or dst ${service.address} )`];
    for (const { path } of [web, db])
      await waitFor("all sockets are closed", async () => (await runIn(path, open)) === "");
  }

  it("end in order when the server moves", () => moveAtEveryStage(db, three));
  it("end in order when the client moves to the server's node", () => moveAtEveryStage(web, three));
  it("end in order when the server leaves the client's node", () => moveAtEveryStage(db, two));
}

function testRepeatedMoves(): void {
  const GRACE_MS = 30_000;

  /** Checks that a router keeps the address in one of its sets until `GRACE_MS` after `sinceMs`, or longer. */
  async function assertKept(routerPath: string, set: string, address: string, sinceMs: number): Promise<void> {
    const listing = await runIn(routerPath, ["nft", `list set ip ${TABLE_NAME} ${set}`]);
    const leastMs = sinceMs + GRACE_MS - performance.now();
    const expiry = new RegExp(`${address} .*? expires (?:(\\d+)s)?(?:(\\d+)ms)?`);
    const [, seconds = 0, milliseconds = 0] = expiry.exec(listing) ?? [];
    assert.ok(Number(seconds) * 1_000 + Number(milliseconds) >= leastMs, `less than ${leastMs} ms in ${listing}`);
  }

  it("gets its packets through that node for the whole time after the second move", async () => {
    const guest = await scene.addGuest("twice", two, { address: "10.9.0.15" });
    for (const to of [three, two]) await scene.move(guest, to);
    const sinceMs = performance.now();
    await scene.move(guest, three);
    await assertKept(guest.routerPath, "relays", guest.address, sinceMs);
    await scene.change({ members: { twice: undefined } });
  });

  it("has its old guest shut out for the whole time after each failover, also if a rule changes with it", async () => {
    const member = aMember("twice", { address: "10.9.0.16", nodeId: three.id });
    await scene.change({ members: { twice: member } });
    for (const otherChanges of [{}, { rules: { more: aRule("more", {}) } }]) {
      for (const { id } of [one, three]) await scene.changeMember("twice", { nodeId: id });
      const sinceMs = performance.now();
      await scene.change({ members: { twice: { ...member, nodeId: one.id } }, ...otherChanges });
      await assertKept(web.routerPath, "lost_homes", member.address, sinceMs);
    }
    await scene.change({ members: { twice: undefined }, rules: { more: undefined } });
  });
}

function testChanges(): void {
  it("spreads the connections of a service over its VMs, also to the client itself", async () => {
    assert.equal(await web.call("tcp", SERVICE), "ECONNREFUSED");
    await setService(web, db);
    const answers = [await web.call("tcp", SERVICE), await web.call("tcp", SERVICE)];
    assert.deepEqual(answers.toSorted(), ["db sees 10.9.0.11", "web sees 10.9.0.1"]);
    await setService(db);
    await web.call("tcp", { ...SERVICE, name: "open" });
    const flow = { address: "10.9.255.2", port: 8080, ownPort: 5000 };
    assert.equal(await web.call("udp", flow), "db sees 10.9.0.11");
    await setService(other);
    assert.equal(await web.call("tcp", SERVICE), "other sees 10.9.0.11");
    assert.equal(await web.call("udp", flow), "other sees 10.9.0.11");
    assert.equal(await web.call("ping", { name: "open" }), "pong");
  });

  it("keeps TCP connections through every kind of move, with rules that deny by default", async () => {
    await setRules(
      aRule("web-to-db", {}),
      aRule("nobody", { from: selector("none"), to: [] }),
      aRule("self", { to: selector("app=web") }),
    );
    await setService(web);
    await web.call("tcp", { ...SERVICE, name: "itself" });
    await setService(db);
    await web.call("tcp", { ...at(db), name: "direct" });
    await web.call("tcp", { ...SERVICE, name: "service" });
    const check = async (): Promise<void> => {
      // The server speaks first, because a node cannot tell from that packet who opened the connection.
      assert.equal(await db.call("ping", { name: "accepted 80" }), "pong");
      for (const name of ["direct", "service", "itself"]) assert.equal(await web.call("ping", { name }), "pong", name);
    };
    for (const [guest, to] of [
      [web, three],
      [web, two],
      [web, one],
      [db, three],
      [db, one],
      [db, two],
    ] as const) {
      await scene.move(guest, to);
      await check();
    }
    await scene.move(web, two, async () => false);
    await check();
    await scene.move(db, three);
    await setRules(aRule("nobody", { from: selector("none"), to: [] }));
    assert.equal(await web.call("ping", { name: "service" }), "ECONNRESET");
    await scene.move(db, two);
  });

  it("reaches a VM that has moved from a node that has not heard of it yet", async () => {
    await web.call("tcp", { ...at(db), name: "late" });
    await scene.move(db, three, async () => (one.isCutOff = true));
    assert.equal(await web.call("ping", { name: "late" }), "pong");
    await one.reconnect();
    await scene.move(db, two);
  });

  it("does not accept a VM's packets from a frozen node that it has left", async () => {
    const old = await scene.addGuest("moved", three, { address: "10.9.0.14" });
    assert.equal(await old.call("udp", at(web)), "web sees 10.9.0.14");
    three.isCutOff = true;
    await scene.changeMember("moved", { nodeId: two.id, epoch: 2 });
    await old.call("udp", { ...at(web, 82), ...SILENCE });
    assert.ok((await one.plane.inspect("shop"))?.flows.every(({ port }) => port !== 82));
    await three.reconnect();
    await scene.change({ members: { moved: undefined } });
  });

  it("limits a guest that floods it with new connections, and no other one", async () => {
    await other.call("scatter", { ...at(db, 1_000), count: 1_500 });
    await waitFor("it is limited", async () => (await metric(two, vmNetworkDrops, "other", "limited")) > 400);
    assert.equal(await db.call("tcp", at(web)), "web sees 10.9.0.12");
    assert.equal(await web.call("tcp", at(db)), "db sees 10.9.0.11");
  });

  it("gives a guest that boots its whole limit, whatever the earlier guest left open", async () => {
    await other.call("scatter", { ...at(db, 3_000), count: 3_000 });
    assert.doesNotMatch(await other.call("tcp", { ...at(db), ...SILENCE }), /sees/);
    await two.plane.guests.forgetConnections(other.id);
    assert.equal(await other.call("tcp", at(db)), "db sees 10.9.0.13");
  });

  it("reports a path with a small MTU, and services avoid a node that is cut off", async () => {
    await setService(web, db);
    assert.equal((await one.plane.probePath("shop", two.id, signal)).state, "good");
    await ipIn(scene.lab.switchPath, "link set machine2 mtu 1300");
    assert.match((await one.plane.probePath("shop", two.id, signal)).message, /needs an MTU of 1440/);
    await ipIn(scene.lab.switchPath, "link set machine2 mtu 1500 nomaster");
    await waitFor("it is blocked", async () => (await metric(one, networkPathState, two.id, "blocked")) === 1);
    assert.match((await one.plane.inspect("shop"))?.paths[0]?.message ?? "", /UDP pass to 192\.0\.2\.2:7001/);
    for (const _ of [1, 2]) assert.equal(await web.call("tcp", SERVICE), "web sees 10.9.0.1");
    await ipIn(scene.lab.switchPath, "link set machine2 master lan");
    await waitFor("it is used again", async () => (await web.call("tcp", SERVICE)).startsWith("db"));
  });

  it("repairs what somebody destroys", async () => {
    await setRules(aRule("web-to-db", {}));
    await runIn(db.routerPath, ["nft", "flush ruleset"]);
    await ipIn(db.routerPath, "link delete dev blixard-vx", "link set group 1 down");
    await waitFor("it works again", async () => (await web.call("tcp", { ...at(db), ...SILENCE })).startsWith("db"));
    assert.equal(await web.call("udp", at(db)), "EHOSTUNREACH");
  });
}
