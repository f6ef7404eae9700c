/** A trace is put together from all nodes, and the traces that explain a release or a move outlive those nodes. */
import assert from "node:assert/strict";
import { ProblemService } from "#gen/api/blixard/v1/problem_pb.ts";
import { ProjectService } from "#gen/api/blixard/v1/project_pb.ts";
import { type Span, TelemetryService, TraceOrder } from "#gen/api/blixard/v1/telemetry_pb.ts";
import type { Vm } from "#model/vm/vm.ts";
import { EDGE_SERVICE_NAME } from "#telemetry/span-keeper.ts";
import { aGuestSpan, type GuestSpanOptions, tracesRequest } from "#test/support/guest-requests.ts";
import { aVm, FAILED, newTraceId } from "#test/support/history-bench.ts";
import { traceIdOfRelease } from "#view/group/release-texts.ts";
import type { SimulatedMachine } from "../world/machine.ts";
import { startWeb } from "./release-steps.ts";
import { type Scene, scenario } from "./scene.ts";

const RECORDING = { servers: 3, hasOwnTelemetry: true };
const EDGE_SPAN = "e".repeat(16);
const ROOT_SPAN = "a".repeat(16);

/** The edge on one node passes a request to a VM, without a trace context. The VM makes a query, and fails. */
function failRequest(scene: Scene, edge: SimulatedMachine, { intent, placement }: Vm, ageMs = 100, durationMs = 20) {
  const vm = { vmId: intent.id, vmName: intent.name, project: intent.project, owner: intent.owner };
  const [ids, startTimeMs] = [{ edge: newTraceId(), application: newTraceId() }, scene.cluster.clock.now() - ageMs];
  function keep({ daemon }: SimulatedMachine, resource: Record<string, string>, spans: GuestSpanOptions[]): void {
    daemon?.spans.keepOfVm({
      vm,
      request: { bytes: tracesRequest(spans.map(aGuestSpan), resource), items: spans.length },
    });
  }
  const attributes = { ...FAILED, "blixard.route.name": "www", "blixard.edge.request.result": "failed" };
  keep(edge, { "service.name": EDGE_SERVICE_NAME }, [
    { traceId: ids.edge, spanId: EDGE_SPAN, name: "edge", hasError: true, startTimeMs, durationMs, attributes },
  ]);
  keep(scene.machine(placement?.nodeId), { "service.name": "shop", "blixard.vm.id": intent.id }, [
    {
      traceId: ids.application,
      spanId: ROOT_SPAN,
      name: "request",
      startTimeMs: startTimeMs + 1,
      durationMs: durationMs - 2,
      attributes: FAILED,
    },
    { traceId: ids.application, parentSpanId: ROOT_SPAN, name: "query", startTimeMs: startTimeMs + 2 },
  ]);
  return ids;
}

const read = (scene: Scene, value: string) =>
  scene.client(TelemetryService).getTrace({ subject: { case: "traceId", value } });
const treeOf = (spans: readonly Span[]): string[] =>
  spans.map(({ name, parentSpanId }) => `${name} in ${parentSpanId}`);
const WHOLE_REQUEST = ["edge in ", `request in ${EDGE_SPAN}`, `query in ${ROOT_SPAN}`];

scenario(
  "a failed request that was not sampled is one trace, by either ID and in every list",
  RECORDING,
  async (scene) => {
    const web = await startWeb(scene, { count: 1 });
    const [member = assert.fail()] = web.members();
    const edge = scene.otherThan(scene.machine(member.placement?.nodeId));
    const requests = [20, 60, 40].map((durationMs, index) =>
      failRequest(scene, edge, member, 100 + 10 * index, durationMs),
    );
    for (const { edge: ofEdge, application } of requests) {
      for (const traceId of [ofEdge, application]) {
        const trace = await read(scene, traceId);
        assert.deepEqual([treeOf(trace.spans), trace.traceId, trace.logTraceId], [WHOLE_REQUEST, traceId, application]);
      }
    }
    const telemetry = scene.client(TelemetryService);
    const expected = requests.map(({ application }) => [application, 3, "www", "web"]);
    for (const request of [
      { onlyFailed: true },
      { route: "www" },
      { group: "web", withoutNodes: true },
      { text: "query" },
    ]) {
      const { traces } = await telemetry.searchTraces(request);
      assert.deepEqual(
        traces.map(({ traceId, spans, route, group }) => [traceId, spans, route, group]),
        expected,
      );
    }
    const slowest = await telemetry.searchTraces({ route: "www", order: TraceOrder.SLOWEST, limit: 1 });
    assert.deepEqual(
      slowest.traces.map(({ traceId }) => traceId),
      [requests[1]?.application],
    );

    const pages: string[] = [];
    for (let before: bigint | undefined; ;) {
      const endTime =
        before === undefined ? undefined : { seconds: before / 1_000_000_000n, nanos: Number(before % 1_000_000_000n) };
      const [next] = (await telemetry.searchTraces({ onlyFailed: true, limit: 1, endTime })).traces;
      if (next === undefined) break;
      pages.push(next.traceId);
      before = next.startTimeUnixNano;
    }
    assert.deepEqual(
      pages,
      requests.map(({ application }) => application),
    );
  },
);

for (const lostOne of ["canary", "edge", "leader"] as const) {
  scenario(`the evidence of a failed release outlives the node of its ${lostOne}`, RECORDING, async (scene) => {
    const web = await startWeb(scene);
    await web.release("fails-requests");
    await web.untilServing(2, 1);
    const [canary = assert.fail()] = web.members(2);
    const home = scene.machine(canary.placement?.nodeId);
    const machines = { canary: home, edge: scene.otherThan(home), leader: web.leader };
    const ids = failRequest(scene, machines.edge, canary);
    machines.edge.daemon?.memberCounts
      .counterOf(canary.intent.id, "edge")
      .keepExample(true, 20, { traceId: ids.edge, spanId: EDGE_SPAN });
    assert.equal((await web.untilEnded()).evidence?.failedTraceId, ids.edge);
    await scene.pass(3000);
    const ofRelease = traceIdOfRelease(web.assigned.versions[0] ?? assert.fail());
    const before = await read(scene, ofRelease);
    assert.equal(new Set(before.spans.map(({ spanId }) => spanId)).size, before.spans.length, "no span is there twice");

    machines[lostOne].powerOff();
    await scene.pass(60_000);
    assert.deepEqual(treeOf((await read(scene, ids.edge)).spans), WHOLE_REQUEST);
    const [problem] = (await scene.client(ProblemService).listProblems({ subject: "group/web" })).problems;
    assert.equal(problem?.evidence?.failedRequest, "edge answered 500 after 20ms");
    const after = await read(scene, ofRelease);
    assert.deepEqual(after.silentNodes, [machines[lostOne].id]);
    const missing = before.spans.filter(
      (span) => !after.spans.some(({ spanId, nodeId }) => spanId === span.spanId && nodeId === span.nodeId),
    );
    assert.deepEqual(treeOf(missing), []);
    const { traces } = await scene.client(TelemetryService).searchTraces({ route: "www", onlyFailed: true });
    assert.deepEqual(
      traces.map(({ traceId, spans }) => [traceId, spans]),
      [[ids.application, 3]],
    );
  });
}

scenario("the story of a failover outlives the node that took the VM", { ...RECORDING, nodes: 5 }, async (scene) => {
  const agents = scene.machines.slice(RECORDING.servers);
  for (const { id } of scene.machines.slice(0, RECORDING.servers)) await scene.nodes.cordonNode({ node: id });
  const { nodeId } = await scene.createVm("web");
  scene.machine(nodeId).powerOff();
  const successor = agents.find(({ id }) => id !== nodeId) ?? assert.fail();
  await scene.until("the failover", async () => {
    const vm = await scene.vm("web");
    return vm.nodeId === successor.id && vm.state === "running";
  });
  await scene.pass(2000);
  const before = await scene
    .client(TelemetryService)
    .getTrace({ subject: { case: "vm", value: "web" }, operation: "move" });
  assert.ok(before.spans.some((span) => span.nodeId === successor.id && span.name === "vm.start"));
  successor.powerOff();
  await scene.pass(60_000);
  const bySpan = ({ spans }: typeof before) => new Map(spans.map((span) => [span.spanId, span]));
  assert.partialDeepStrictEqual(bySpan(await read(scene, before.traceId)), bySpan(before));
});

scenario("a project does not get the traces of a deleted one with its name", { nodes: 1 }, async (scene) => {
  const [projects, telemetry] = [scene.client(ProjectService), scene.client(TelemetryService)];
  function send(name: string): void {
    const bytes = tracesRequest([aGuestSpan({ name, startTimeMs: scene.cluster.clock.now() - 10 })]);
    scene.machines[0]?.daemon?.spans.keepOfVm({ vm: aVm("web", "shop"), request: { bytes, items: 1 } });
  }
  const listed = async () => (await telemetry.searchTraces({ project: "shop" })).traces.map(({ name }) => name);
  await scene.settle(projects.createProject({ name: "shop" }));
  send("of the first");
  assert.deepEqual(await listed(), ["of the first"]);
  await scene.settle(projects.deleteProject({ name: "shop" }));
  await scene.settle(projects.createProject({ name: "shop" }));
  send("of the second");
  assert.deepEqual(await listed(), ["of the second"]);
});

scenario(
  "a trace that is too large keeps a failed span and its ancestors, also those that other nodes have",
  { ...RECORDING, nodes: 3 },
  async (scene) => {
    const [traceId, startTimeMs] = [newTraceId(), scene.cluster.clock.now() - 100];
    const idOf = (depth: number): string => String(depth + 1).repeat(16);
    for (const [depth, { daemon }] of scene.machines.entries()) {
      const short = Array.from({ length: 2100 }, () => ({ name: "short", parentSpanId: ROOT_SPAN }));
      const parentSpanId = depth === 0 ? ROOT_SPAN : idOf(depth - 1);
      const own = { name: `step ${depth}`, spanId: idOf(depth), parentSpanId, hasError: depth === 2 };
      const root = depth === 0 ? [{ name: "root", spanId: ROOT_SPAN }] : [];
      const spans = [...short, own, ...root].map((span) => aGuestSpan({ ...span, traceId, startTimeMs }));
      const vm = { ...aVm(`vm-${depth}`), project: "default" };
      daemon?.spans.keepOfVm({ vm, request: { bytes: tracesRequest(spans), items: spans.length } });
    }
    const { spans, droppedSpans } = await read(scene, traceId);
    const names = spans.map(({ name }) => name).filter((name) => name !== "short");
    assert.deepEqual(
      [names.toSorted(), spans.length, droppedSpans],
      [["root", "step 0", "step 1", "step 2"], 4000, 2304n],
    );
  },
);
