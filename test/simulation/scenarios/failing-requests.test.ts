/** A service that passes its check and fails its requests is a problem, unless a release takes care of that. */
import assert from "node:assert/strict";
import { listProblems } from "#control/problems/list-problems.ts";
import { ExplainService } from "#gen/api/blixard/v1/explain_pb.ts";
import { serviceKind } from "#kinds/declared/network/service.ts";
import { EDGE_SERVICE_NAME } from "#telemetry/span-keeper.ts";
import { aGuestSpan, tracesRequest } from "#test/support/guest-requests.ts";
import { newTraceId } from "#test/support/history-bench.ts";
import { healthText } from "#view/service-summary.ts";
import { proxiedRequests } from "../world/programs.ts";
import { startWeb } from "./release-steps.ts";
import { type Scene, scenario } from "./scene.ts";

const SLOWLY = { stepMs: 1000 };

function failing({ cluster }: Scene, withEnded = false) {
  const all = listProblems(cluster.view(), cluster.clock.now(), {
    sees: () => true,
    withEnded,
    withConsequences: true,
  });
  return all.filter(({ kind }) => kind === "requests_failing");
}

/** The node's proxy has passed 20 requests in each of the last steps. @param failures for each, the newest first */
function count(scene: Scene, failures: number[], failedVmId = "", failedTraceId = ""): void {
  const serviceId = scene.cluster.view().object(serviceKind, "default", "web")?.metadata.id ?? assert.fail();
  const requests = failures.map(() => 20);
  for (const { host } of scene.machines)
    proxiedRequests.set(host, [{ serviceId, requests, failures, failedVmId, failedTraceId }]);
}

async function health(scene: Scene): Promise<string[]> {
  return (await scene.client(ExplainService).summarizeServices({ name: "web" })).services.map(healthText);
}

scenario(
  "failing requests are a problem with an example until they succeed again, but not while their version can go back",
  { nodes: 1, hasOwnTelemetry: true },
  async (scene) => {
    const web = await startWeb(scene, { count: 1, canary: { seconds: 600n }, deadline: { seconds: 900n } });
    await web.release("good");
    await web.untilServing(2, 1);
    count(scene, [10, 10, 10, 10]);
    await scene.cluster.clock.delay(70_000);
    assert.deepEqual(failing(scene, true), []);

    const { intent } = web.members(2)[0] ?? assert.fail();
    const traceId = newTraceId();
    const attributes = { "http.request.method": "GET", "url.path": "/cart", "http.response.status_code": "500" };
    const span = aGuestSpan({ traceId, hasError: true, startTimeMs: scene.cluster.clock.now() - 100, attributes });
    web.leader.daemon?.spans.keepOfVm({
      vm: { vmId: intent.id, vmName: intent.name, project: intent.project, owner: intent.owner },
      request: { bytes: tracesRequest([span], { "service.name": EDGE_SERVICE_NAME }), items: 1 },
    });
    count(scene, [20, 20, 20, 20], intent.id, traceId);
    await web.groups.promoteGroup({ name: "web" });
    const problem = await scene.until("the problem", () => failing(scene)[0], SLOWLY);
    assert.match(problem?.reason ?? "", /^Of its last 80 requests, 80 got a server error/);
    assert.partialDeepStrictEqual(problem?.evidence, {
      failedRequest: "GET /cart answered 500 after 5ms",
      failedTraceId: traceId,
    });
    assert.deepEqual(await health(scene), ["has a problem: Requests to service web fail"]);

    count(scene, [0, 20, 20, 20, 20]);
    await scene.until("its end", () => failing(scene).length === 0, SLOWLY);
    assert.deepEqual(await health(scene), ["healthy"]);
  },
);
