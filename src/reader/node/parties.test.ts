import assert from "node:assert/strict";
import { test } from "node:test";
import { isCountedHere, nameOfParty } from "#model/calls/observed-calls.ts";
import { parseLabelTerm } from "#model/vm/label-term.ts";
import { aMember, aNetwork, aRoute, aService } from "#test/support/network-scene.ts";
import type { ReadFacts } from "../messages.ts";
import { createParties } from "./parties.ts";

const byId = <T extends { readonly id: string }>(...all: readonly T[]) => new Map(all.map((one) => [one.id, one]));
const selector = (app: string) => [parseLabelTerm(`app=${app}`) ?? assert.fail()];
const ofGroup = (id: string, address: string, version: number) =>
  aMember(id, { address, labels: { app: "web" }, owner: { kind: "group", name: "web", version } });

function aShop() {
  const web = ofGroup("web-1", "10.9.0.11", 1);
  const db = aMember("db", { address: "10.9.0.20", labels: { app: "db" } });
  const members = byId(
    web,
    ofGroup("web-2", "10.9.0.12", 2),
    db,
    aMember("run", { address: "10.9.0.30", owner: { kind: "job", name: "migrate", version: 9 } }),
  );
  const services = byId(
    aService("web", { address: "10.9.255.1", selector: selector("web") }),
    aService("data", { address: "10.9.255.2", selector: selector("db"), port: 5432 }),
    aService("empty", { address: "10.9.255.3", selector: selector("none") }),
  );
  const routes = byId(aRoute("shop", { host: "shop.test", serviceId: "web" }));
  const view = {
    nodeId: "node-1",
    network: aNetwork(),
    members,
    services,
    routes,
    rules: new Map(),
    neighbors: new Map(),
    lostNodeIds: new Set<string>(),
    servedIds: new Map(),
  };
  const parties = createParties(view);
  /** A star marks the end that counts the call. */
  function describe(
    own: typeof web,
    side: ReadFacts["side"],
    protocol: ReadFacts["protocol"],
    peer: string,
    port = 80,
    serverName?: string,
  ): string {
    const facts = {
      side,
      protocol,
      peer,
      port,
      serverName,
      operation: "",
      text: "",
      summary: "",
      outcome: "answered",
    } as const;
    const ends = parties.endsOf(own, facts);
    const names = [ends.caller, ends.callee].map((party) => `${nameOfParty(party)}@${party.version}`);
    return `${names.join(" > ")}${isCountedHere({ ...facts, ...ends }) ? " *" : ""}`;
  }
  return { web, db, view, parties, describe };
}

test("both ends of a call name the same workloads, and exactly one of them counts it", () => {
  const { web, db, describe } = aShop();
  assert.equal(describe(web, "client", "postgresql", "10.9.255.2", 5432), "group/web@1 > vm/db@0 *");
  assert.equal(describe(db, "server", "postgresql", web.address, 5432), "group/web@1 > vm/db@0");
  assert.equal(describe(db, "client", "http", "10.9.255.1", 8080), "vm/db@0 > group/web@0");
  assert.equal(describe(web, "server", "http", db.address), "vm/db@0 > group/web@1 *");
});

test("routes, clients of published ports, hosts outside and services without a VM have names too", () => {
  const { web, db, describe } = aShop();
  assert.equal(describe(web, "server", "http", "169.254.16.1"), "route/shop@0 > group/web@1 *");
  assert.equal(describe(db, "server", "postgresql", "169.254.16.1", 5432), "outside/@0 > vm/db@0 *");
  assert.equal(
    describe(web, "client", "tls", "192.0.2.7", 443, "api.example.com"),
    "group/web@1 > outside/api.example.com@0 *",
  );
  assert.equal(describe(web, "client", "http", "192.0.2.7"), "group/web@1 > outside/192.0.2.7@0 *");
  assert.equal(describe(web, "client", "tcp", "10.9.255.3", 8080), "group/web@1 > vm/empty@0 *");
});

test("the last calls of a deleted VM keep its name, until another VM has its address", () => {
  const { web, view, parties, describe } = aShop();
  parties.memberAt(web.address);
  view.members.delete("run");
  parties.update(view);
  assert.equal(describe(web, "server", "http", "10.9.0.30"), "job/migrate@0 > group/web@1 *");
  view.members.set("next", aMember("next", { address: "10.9.0.30" }));
  parties.update(view);
  assert.equal(describe(web, "server", "http", "10.9.0.30"), "vm/next@0 > group/web@1 *");
});
