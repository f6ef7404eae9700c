/** The commands that say where the time of a stack goes, with counts and spans that lie on several nodes. */
import assert from "node:assert/strict";
import type { Command } from "#cli/command.ts";
import { calls } from "#cli/commands/calls.ts";
import { traceGet, traceList } from "#cli/commands/trace.ts";
import type { CommandContext } from "#cli/context.ts";
import { Printer } from "#cli/output/printer.ts";
import { ProjectService } from "#gen/api/blixard/v1/project_pb.ts";
import { UsageService } from "#gen/api/blixard/v1/usage_pb.ts";
import { Span_SpanKind } from "#gen/otlp/opentelemetry/proto/trace/v1/trace_pb.ts";
import type { CountedCalls } from "#model/calls/call-counts.ts";
import { EDGE_SERVICE_NAME } from "#telemetry/span-keeper.ts";
import { aCount, aParty } from "#test/support/call-counts.ts";
import { FakeCliIo } from "#test/support/fake-cli-io.ts";
import { aGuestSpan, type GuestSpanOptions, tracesRequest } from "#test/support/guest-requests.ts";
import { aVm, newTraceId } from "#test/support/history-bench.ts";
import { type Scene, scenario } from "./scene.ts";
import { startShop } from "./stack-steps.ts";

const [edge, db] = [aParty("route/www"), aParty("vm/db")];
const STATEMENT = "SELECT * FROM customers WHERE id = ?";
const times = (count: number, durationMs: number): number[] => Array.from({ length: count }, () => durationMs);

/** Returns what the command prints. The cells of a table are separated by ` | `. */
async function run(scene: Scene, command: object, words: object, given: Readonly<Record<string, string>> = {}) {
  const io = Object.assign(new FakeCliIo({ environment: { LANG: "C.UTF-8" } }), {
    now: () => scene.cluster.clock.now(),
  });
  const context = { io, printer: new Printer("table", io), node: { client: scene.client.bind(scene) } };
  const { options, run: start } = command as Command;
  const values = Object.entries(options).map(([name, { parse }]) => [
    name,
    parse(name in given ? [given[name] ?? ""] : []),
  ]);
  await start(context as unknown as CommandContext, { ...words }, Object.fromEntries(values));
  const [heading = "", ...lines] = io.output.trimEnd().split("\n");
  return { heading, lines, rows: lines.map((line) => line.trim().replaceAll(/ {2,}/g, " | ")), notes: io.errors };
}

function count(scene: Scene, node: number, counted: readonly CountedCalls[], losses = 0, project = "default"): void {
  scene.machines[node]?.daemon?.calls.add({ project, timeMs: scene.cluster.clock.now(), counted, losses });
}

scenario(
  "calls are added up over all nodes, by their services' names, and versions are compared",
  { nodes: 3 },
  async (scene) => {
    await startShop(scene);
    const [older, newer] = [aParty("group/shop-worker", 1), aParty("group/shop-worker", 2)];
    count(scene, 0, [aCount(edge, older, "GET /customers", times(10, 20)), aCount(older, db, STATEMENT, times(30, 2))]);
    await scene.pass(60_000);
    for (const node of [1, 2]) {
      const pages = aCount(edge, newer, "GET /customers", times(10, 100), { failures: 1 });
      count(scene, node, [pages, aCount(newer, db, STATEMENT, times(400, 2))]);
    }
    count(scene, 2, [aCount(aParty("vm/shop-nginx"), db, "wait", [40], { protocol: "tls" })], 1);

    const stack = await run(scene, calls, { name: "shop" }, { since: "100s" });
    assert.match(stack.heading, /^Calls of stack shop, from /);
    assert.deepEqual(
      stack.rows.map((row) => row.replace(/ \| (RATE|\S+\/s)/, "")),
      [
        "# | TOTAL | CALLS | PER REQUEST | FAILED | P50 | P90 | P99 | FROM | TO | CALL",
        "1 | 2.20s | 30 | 6.7% | 81ms | 96ms | 100ms | route/www | worker | GET /customers",
        `2 | 1.66s | 830 | 28 | 0% | 1.8ms | 1.9ms | 2ms | worker | db | ${STATEMENT}`,
        "3 | 40ms | 1 | 0% | 40ms | 40ms | 40ms | nginx,my_web | db | wait (TLS, port 5432)",
      ],
    );
    assert.match(stack.notes, /too low, because node-3 dropped .*\nTLS hides the calls from nginx,my_web to db,/);

    const versions = await run(scene, calls, { name: "worker" }, { compare: "versions" });
    assert.match(
      versions.heading,
      /^Calls of service worker of stack shop in version 2, .* with those in version 1\.$/,
    );
    assert.deepEqual(versions.rows.slice(1), [
      "1 | +1.60s | 10 → 20 | 0% → 10% | 18ms → 88ms | 20ms → 100ms | route/www | worker | GET /customers",
      `2 | +1.48s | 3 → 40 | 30 → 800 | 0% | 1.8ms | 2ms | worker | db | ${STATEMENT}`,
    ]);
    const periods = await run(
      scene,
      calls,
      { name: "shop/worker" },
      { since: "40s", compare: "previous", search: "select" },
    );
    assert.deepEqual(periods.rows.slice(1), [versions.rows[2]?.replace(/^2/, "1")]);
    await assert.rejects(run(scene, calls, { name: "nginx" }, { compare: "versions" }), /because no version has calls/);
    await assert.rejects(run(scene, calls, { name: "wroker" }), { code: "OBJECT_NOT_FOUND" });

    scene.machines[2]?.powerOff();
    const rest = await run(scene, calls, { name: "vm/db" });
    assert.match(rest.rows.join("\n"), /^1 \| 860ms \| 430 /m);
    assert.match(rest.notes, /^Calls may be missing, because node-3 did not answer\./);
  },
);

scenario("a project gets no calls of another one, nor of a deleted one with its name", { nodes: 1 }, async (scene) => {
  const projects = scene.client(ProjectService);
  const listed = async (project: string) =>
    (await scene.client(UsageService).listCalls({ project })).rows.map(({ operation }) => operation);
  for (const statement of ["SELECT first", "SELECT second"]) {
    await scene.settle(projects.createProject({ name: "shop" }));
    count(scene, 0, [aCount(aParty("vm/web"), db, statement, [1])], 0, "shop");
    assert.deepEqual([await listed("shop"), await listed("default")], [[statement], []]);
    await projects.deleteProject({ name: "shop" });
  }
});

scenario("a row leads to its traces, which name services, statements and locks", { nodes: 2 }, async (scene) => {
  await startShop(scene);
  const [traceId, startTimeMs] = [newTraceId(), scene.cluster.clock.now() - 6000];
  const idOf = (number: number): string => String(number).repeat(16);
  function keep(
    node: number,
    service: string,
    spans: readonly GuestSpanOptions[],
    vm = aVm("w-1", "default", "shop-worker"),
  ) {
    const resource = { "service.name": service, ...(service !== EDGE_SERVICE_NAME && { "blixard.vm.id": vm.vmId }) };
    const bytes = tracesRequest(
      spans.map((span) => aGuestSpan({ traceId, startTimeMs, ...span })),
      resource,
    );
    scene.machines[node]?.daemon?.spans.keepOfVm({ vm, request: { bytes, items: spans.length } });
  }
  const call = (
    number: number,
    name: string,
    offsetMs: number,
    durationMs: number,
    attributes: Record<string, string>,
  ) => ({
    ...{
      name,
      spanId: idOf(number),
      parentSpanId: idOf(2),
      kind: Span_SpanKind.CLIENT,
      startTimeMs: startTimeMs + offsetMs,
      durationMs,
    },
    attributes: { "blixard.call.callee": "vm/db", "blixard.call.parent": "exact", ...attributes },
  });
  const request = { "url.path": "/customers/7", "blixard.call.caller": "route/www" };
  const lock = { "blixard.db.lock.holder": "job/shop-report", "blixard.db.lock.statement": "LOCK TABLE customers" };
  const ofEdge = {
    ...{ "url.path": "/customers/7", "client.address": "::1" },
    "blixard.edge.request.result": "answered",
  };
  keep(0, EDGE_SERVICE_NAME, [{ spanId: idOf(1), durationMs: 5520, attributes: ofEdge }]);
  keep(1, "shop-worker", [
    { name: "GET /customers/{id}", spanId: idOf(2), parentSpanId: idOf(1), durationMs: 5510, attributes: request },
    call(3, "GET", 1, 1, { "blixard.call.callee": "vm/cache", "blixard.call.parent": "guessed" }),
    call(4, "SELECT customers", 10, 5130, { "db.query.text": STATEMENT }),
    {
      ...call(5, "db.activity", 20, 5000, {}),
      kind: Span_SpanKind.INTERNAL,
      parentSpanId: idOf(4),
      attributes: { "blixard.db.wait.type": "lock", ...lock },
    },
    call(6, "GET /prices", 5200, 301, { "blixard.call.callee": "vm/shop-nginx", "blixard.call.parent": "meanwhile" }),
  ]);
  const prices = { name: "GET /prices", parentSpanId: idOf(6), startTimeMs: startTimeMs + 5200, durationMs: 300 };
  keep(
    0,
    "shop-nginx",
    [{ ...prices, attributes: { "blixard.call.caller": "group/shop-worker" } }],
    aVm("shop-nginx", "default"),
  );
  const order = { "url.path": "/orders/4711", "order.id": "A-4711" };
  keep(1, "shop", [{ traceId: newTraceId(), name: "GET", attributes: order }]);
  count(scene, 1, [aCount(aParty("group/shop-worker", 1), db, STATEMENT, [5130])]);

  const examples = await run(scene, calls, { name: "worker" }, { examples: "1" });
  assert.deepEqual([examples.heading, examples.rows.length], [`From worker to db: ${STATEMENT}`, 2]);
  assert.match(examples.rows[1] ?? "", new RegExp(`^${traceId} .* 5.52s .* GET /customers/7$`));
  const { lines } = await run(scene, traceGet, { id: traceId });
  assert.deepEqual(
    lines.slice(1, -2).map((line) => line.replace(/ +[█▏]+$/, "")),
    [
      "GET /customers/7                                                       5.52s",
      "└─ worker  GET /customers/7                                            5.51s",
      "   ├─ ? cache                 GET                                        1ms",
      "   ├─ db                      SELECT * FROM customers WHERE id = ?     5.13s",
      "   │                          waited for a lock, held by report: LOCK TABLE customers",
      "   └─ meanwhile nginx,my_web  GET /prices                              300ms",
      "                              spent 300ms in its own code or VM, without waiting for a call",
    ],
  );

  const namesOf = async (options: Readonly<Record<string, string>>) =>
    (await run(scene, traceList, {}, options)).rows.map((row) => row.split(" | ").at(-1));
  for (const options of [{ search: "/orders/47" }, { search: "A-4711" }, { attribute: "order.id=A-4711" }])
    assert.deepEqual(await namesOf(options), ["GET /orders/4711"]);
  assert.deepEqual(await namesOf({ attribute: "order.id=A-47" }), []);
  assert.deepEqual(await namesOf({ search: "/orders", until: "1m" }), []);
});
