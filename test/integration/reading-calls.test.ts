/** The calls of programs without an SDK, from real packets to the destination. Namespaces stand in for machines and guests. */
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { after, afterEach, before, describe, it } from "node:test";
import { addCount } from "#base/maps.ts";
import { nameOfParty } from "#model/calls/observed-calls.ts";
import { parseLabelTerm } from "#model/vm/label-term.ts";
import { SecretMask } from "#model/secret/secret-mask.ts";
import type { SlowCall } from "#reader/call-reader.ts";
import { type CallScene, createCallScene, findCallPrograms } from "#test/support/call-scene.ts";
import { skipWithoutRoot } from "#test/support/capability.ts";
import { REDIS_PORT, WEB_PORT, type WebRequest } from "#test/support/lab-calls.ts";
import { aNetwork, aService, type SceneGuest, type SceneNode } from "#test/support/network-scene.ts";
import { waitFor } from "#test/support/wait-for.ts";

const API = "10.9.255.1";
const CACHE = "10.9.255.2";
const SECRET = "correcthorsebattery";

let scene: CallScene;
let one: SceneNode, two: SceneNode;
let client: SceneGuest, web: SceneGuest, api: SceneGuest;
const slowCalls: SlowCall[] = [];
const waitingVmIds: string[] = [];
let markCount = 0;

const urlOf = (address: string, path: string): string => `http://${address}:${WEB_PORT}${path}`;
const cache = (command: string) => ({ address: CACHE, command });
const group = (name: string, version: number) => ({ owner: { kind: "group", name, version }, labels: { app: name } });

/** Returns the calls since the last `forgetCounts`. */
function counts(project = "default"): Record<string, number> {
  const sums = new Map<string, number>();
  for (const { link, operation, calls } of scene.batches.flatMap((batch) =>
    batch.project === project ? batch.counted : [],
  )) {
    const [caller, callee] = [link.caller, link.callee].map(
      (party) => `${nameOfParty(party)}${party.version ? `@${party.version}` : ""}`,
    );
    if (!operation.includes("/mark/")) addCount(sums, `${caller} > ${callee}: ${operation}`, calls);
  }
  return Object.fromEntries(sums);
}

/** Resolves when these guests are read, and all their earlier calls are counted. */
async function settle(guests: readonly SceneGuest[] = [client, web, api], from = client): Promise<void> {
  const word = String(++markCount).replaceAll(/\d/g, (digit) => "abcdefghij".charAt(Number(digit)));
  await waitFor("the readers", async () => {
    const marked = scene.batches
      .flatMap(({ counted }) => counted)
      .filter(({ operation }) => operation === `GET /mark/${word}`);
    const missing = guests.filter(
      (guest) => guest !== from && !marked.some(({ link }) => link.callee.name === guest.id),
    );
    for (const { address } of missing) await from.call("makeCall", { url: urlOf(address, `/mark/${word}`) });
    return missing.length === 0;
  });
}

const forgetCounts = (): void => void scene.batches.splice(0);
const request = (call: WebRequest): Promise<void> => client.call("makeCall", call);

/** Waits for so many spans in the trace that has this name, and returns them as an outline. */
async function traceWith(name: string, spanCount: number): Promise<string[]> {
  const spansOf = () => {
    const traceId = scene.site.spans.find((span) => span.name === name)?.traceId;
    return scene.site.spans.filter((span) => span.traceId === traceId);
  };
  await waitFor(`the trace of ${name}`, () => spansOf().length >= spanCount);
  const spans = spansOf().toSorted((first, second) =>
    Number(first.message.startTimeUnixNano - second.message.startTimeUnixNano),
  );
  const outline = (span: (typeof spans)[number], indent: string): string[] => [
    `${indent}${String(span.resource["service.name"])}: ${span.name} ${String(span.attributes["blixard.call.parent"] ?? "")}`.trimEnd(),
    ...spans
      .filter(({ parentSpanId }) => parentSpanId === span.spanId)
      .flatMap((child) => outline(child, `${indent}  `)),
  ];
  return spans
    .filter((span) => !spans.some(({ spanId }) => spanId === span.parentSpanId))
    .flatMap((root) => outline(root, ""));
}

describe("the reader of calls", { skip: skipWithoutRoot(), timeout: 900_000 }, () => {
  before(async () => {
    scene = await createCallScene(2, {
      onSlowCall: (call) => slowCalls.push(call),
      onDatabase: ({ vmId, waitedMs }) => void (waitedMs !== undefined && waitingVmIds.push(vmId)),
    });
    [one, two] = scene.nodes as [SceneNode, SceneNode];
    const selector = (app: string) => [parseLabelTerm(`app=${app}`) ?? assert.fail()];
    const services = {
      api: aService("api", { address: API, selector: selector("api"), port: WEB_PORT, targetPort: WEB_PORT }),
      cache: aService("cache", {
        address: CACHE,
        selector: selector("cache"),
        port: REDIS_PORT,
        targetPort: REDIS_PORT,
      }),
    };
    await scene.change({ networks: { shop: aNetwork() }, services });
    assert.deepEqual(findCallPrograms(), [], "nothing runs without a guest");
    const secretMask = new SecretMask({ password: Buffer.from(SECRET) });
    client = await scene.addProgram("client", one, { address: "10.9.0.10" }, { secretMask });
    web = await scene.addProgram("web", one, { address: "10.9.0.11", ...group("web", 3) }, { secretMask });
    api = await scene.addProgram("api", two, { address: "10.9.0.12", ...group("api", 7), serviceIds: ["api"] });
    await scene.addProgram("cache", two, { address: "10.9.0.13", labels: { app: "cache" }, serviceIds: ["cache"] });
    await settle();
    forgetCounts();
  });
  afterEach(() => {
    forgetCounts();
    assert.deepEqual([...scene.warnings.splice(0), ...scene.site.problems], []);
  });
  after(() => scene[Symbol.asyncDispose]());

  describe("its counts and traces", testSignals);
  describe("its limits and faults", testFaults);
});

function testSignals(): void {
  it("counts each call once, on one node and on two, and when a VM calls its own service", async () => {
    const ofApi = { url: urlOf(API, "/prices/7"), steps: [cache("GET price"), { url: urlOf(API, "/self") }] };
    await request({ url: urlOf(web.address, "/cart/42?coupon=1"), steps: [cache("SET a b"), ofApi], times: 25 });
    await settle();
    assert.deepEqual(counts(), {
      "vm/client > group/web@3: GET /cart/{id}": 25,
      "group/web@3 > vm/cache: SET": 25,
      "group/web@3 > group/api@7: GET /prices/{id}": 25,
      "group/api@7 > vm/cache: GET": 25,
      "group/api@7 > group/api@7: GET /self": 25,
    });
    assert.deepEqual(scene.site.spans, [], "ordinary requests keep no spans");
  });

  it("puts a failed request that was not sampled into one trace, with the calls that went well on another node", async () => {
    const ofApi = (path: string) => ({ url: urlOf(API, path), steps: [cache("GET stock")] });
    await request({
      url: urlOf(web.address, "/pay"),
      steps: [ofApi("/stock"), cache("INCR orders"), ofApi("/tax")],
      status: 500,
    });
    assert.deepEqual(await traceWith("GET /pay", 9), [
      "client: GET /pay",
      "  web: GET /pay",
      "    web: GET /stock guessed",
      "      api: GET /stock",
      "        api: GET guessed",
      "    web: INCR guessed",
      "    web: GET /tax guessed",
      "      api: GET /tax",
      "        api: GET guessed",
    ]);
  });

  it("tells the node of a database that a call waits, and then which span it has", async () => {
    await request({ url: urlOf(web.address, "/report"), steps: [cache("WAIT 0 2500")] });
    assert.deepEqual(await traceWith("GET /report", 3), [
      "client: GET /report",
      "  web: GET /report",
      "    web: WAIT guessed",
    ]);
    const { vmId, client: from, context } = await waitFor("the slow call", () => slowCalls[0]);
    const span = scene.site.spans.find(({ name }) => name === "WAIT");
    assert.deepEqual(
      [vmId, from.address, context.spanId, waitingVmIds[0]],
      ["cache", web.address, span?.spanId, "cache"],
    );
  });

  it("exports histograms with the VM's resource, and neither its secrets nor any value", async () => {
    const steps = [cache("SET planted-key planted-value")];
    const headers = { authorization: "Bearer planted-token" };
    await request({ url: urlOf(web.address, `/keys/${SECRET}?token=planted-query`), steps, headers, status: 503 });
    const isFailure = ({ name, attributes }: CallScene["site"]["points"][number]) =>
      name === "http.server.request.duration" && attributes["error.type"] === "503";
    assert.equal((await waitFor("the metrics", () => scene.site.points.find(isFailure))).value, 1);
    await waitFor(
      "the spans",
      () => scene.site.spans.filter(({ attributes }) => attributes["error.type"] === "503").length === 2,
    );
    const carts = scene.site.points.findLast(({ attributes }) => attributes["http.route"] === "/cart/{id}");
    assert.deepEqual([carts?.value, carts?.attributes["blixard.call.caller"]], [25, "vm/client"]);
    assert.partialDeepStrictEqual(carts?.resource, {
      "service.name": "web",
      "service.version": "3",
      "blixard.vm.id": "web",
    });
    const all = [...scene.site.spans, ...scene.site.points].map(({ name, attributes }) => [name, attributes]);
    assert.doesNotMatch(JSON.stringify([all, scene.batches]), new RegExp(`planted|${SECRET}`));
  });

  it("follows a VM that moves, with its open connections", async () => {
    const call = { url: urlOf(web.address, "/home"), steps: [cache("GET page")] };
    await request(call);
    await settle();
    scene.openInlet({ id: "web", node: two }, group("web", 3));
    await scene.move(web, two);
    await settle();
    forgetCounts();
    await request({ ...call, times: 10 });
    await settle();
    assert.deepEqual(counts(), { "vm/client > group/web@3: GET /home": 10, "group/web@3 > vm/cache: GET": 10 });
    assert.deepEqual(
      new Set(scene.batches.flatMap(({ nodeId, counted }) => counted.map(() => nodeId))),
      new Set([two.id]),
    );
  });
}

function testFaults(): void {
  it("keeps the calls of two projects apart, although their addresses are the same", async () => {
    await scene.change({ networks: { twin: aNetwork({ id: "twin", tunnelId: 2, project: "other" }) } });
    const place = { networkId: "twin", address: client.address };
    const first = await scene.addProgram("first", two, place, { project: "other" });
    const second = await scene.addProgram("second", two, { ...place, address: web.address }, { project: "other" });
    await settle([second], first);
    await first.call("makeCall", { url: urlOf(web.address, "/twin"), times: 3 });
    await Promise.all([settle([second], first), settle()]);
    assert.deepEqual([counts("other"), counts()], [{ "vm/first > vm/second: GET /twin": 3 }, {}]);
    await scene.change({ networks: { twin: undefined }, members: { first: undefined, second: undefined } });
    await waitFor(
      "the end of its capture",
      () => findCallPrograms().filter(({ kind }) => kind === "capture").length === 2,
    );
  });

  it("runs the reader without a capability, and the capture with only one", () => {
    for (const { pid, kind } of findCallPrograms().filter((program) => program.kind !== "jail")) {
      const status = readFileSync(`/proc/${pid}/status`, "utf8");
      assert.match(status, kind === "reader" ? /^CapEff:\s0+$/m : /^CapEff:\s0+2000$/m);
      assert.doesNotMatch(status, /^Uid:\s0\s/m);
    }
  });

  it("lets traffic go on while the reader hangs, counts the loss, and finds its place again", async () => {
    const pids = findCallPrograms().flatMap(({ pid, kind }) => (kind === "reader" ? pid : []));
    for (const pid of pids) process.kill(pid, "SIGSTOP");
    const headers = { "x-padding": "x".repeat(7_000) };
    await request({ url: urlOf(web.address, "/flood"), headers, times: 1_000 }).finally(() => {
      for (const pid of pids) process.kill(pid, "SIGCONT");
    });
    await settle();
    assert.ok(scene.batches.some(({ losses }) => losses > 0));
    forgetCounts();
    await request({ url: urlOf(web.address, "/after"), times: 5 });
    await settle();
    assert.deepEqual(counts(), { "vm/client > group/web@3: GET /after": 5 });
  });

  it("starts a reader and a capture again that have ended", async () => {
    for (const wanted of ["reader", "capture"]) {
      const pids = findCallPrograms().flatMap(({ pid, kind }) => (kind === wanted ? pid : []));
      for (const pid of pids) process.kill(pid, "SIGKILL");
      await settle();
      await waitFor("the warnings", () => scene.warnings.length >= pids.length);
      for (const warning of scene.warnings.splice(0))
        assert.match(warning, new RegExp(`calls are not read, because the ${wanted}`));
    }
  });

  it("ends its programs when the project turns it off, and begins again", async () => {
    scene.setRead("default", false);
    await waitFor("the end of the programs", () => findCallPrograms().length === 0);
    await request({ url: urlOf(web.address, "/unread") });
    scene.setRead("default", true);
    await settle();
    assert.deepEqual(counts(), {});
  });
}
