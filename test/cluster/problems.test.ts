/** What only real daemons can show of the list of problems: a backend that is down, a dead machine, and no quorum. */
import assert from "node:assert/strict";
import { appendFile } from "node:fs/promises";
import { test } from "node:test";
import { ProblemService } from "#gen/api/blixard/v1/problem_pb.ts";
import { waitFor } from "#test/support/wait-for.ts";
import { type ClusterMachine, withCluster } from "./support/test-cluster.ts";

/** Nothing listens at this port of a machine. */
const NO_BACKEND = '\n[observability.tracing]\notlp_endpoint = "http://127.0.0.1:4317"\n';

function untilListed(machine: ClusterMachine, kind: string, { hasEnded = false } = {}) {
  return waitFor(`the problem ${kind}`, async () => {
    const request = { allProjects: true, withEnded: hasEnded };
    const { problems } = await machine.client(ProblemService).listProblems(request);
    return problems.find((problem) => problem.kind === kind && (problem.endTime !== undefined) === hasEnded);
  });
}

test("the last server lists what it knew, and that the quorum is lost", (context) => {
  const prepare = ({ node }: ClusterMachine): Promise<void> => appendFile(node.configFile, NO_BACKEND);
  return withCluster(context, { nodes: 3, driver: "simulated", prepare }, async (cluster) => {
    const [first, second, last] = [cluster.machine(1), cluster.machine(2), cluster.machine(3)];
    const { reason } = await untilListed(last, "telemetry_lost");
    assert.match(reason, /node-1, node-2, node-3 do not reach .*127\.0\.0\.1:4317/);

    const lossMs = Date.now();
    await first.crash();
    assert.match(
      (await untilListed(last, "node_down")).reason,
      /It is a server, and the cluster tolerates no further loss/,
    );
    context.diagnostic(`the list had the dead machine after ${Date.now() - lossMs} ms`);

    await second.crash();
    await untilListed(last, "no_quorum");
    const { exitCode, stdout } = await last.node.cli(["problems"]);
    context.diagnostic(stdout);
    assert.equal(exitCode, 1);
    assert.match(stdout, /^FAILURE {2}The cluster has lost its quorum\n.*\n.*The others are node-1, node-2\./);
    assert.match(stdout, /^FAILURE {2}node-1 is down$/m);

    await Promise.all([first.start(), second.start()]);
    await untilListed(last, "node_down", { hasEnded: true });
    await untilListed(last, "no_quorum", { hasEnded: true });
  });
});
