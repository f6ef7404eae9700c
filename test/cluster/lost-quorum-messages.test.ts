/** Without a quorum there is no leader, and the last server sends the message by itself. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { startReceivers } from "./support/receivers.ts";
import { withCluster } from "./support/test-cluster.ts";

test("the last server reports the lost quorum, and its return", (context) =>
  withCluster(context, { nodes: 3, driver: "simulated" }, async (cluster) => {
    const receivers = await startReceivers(context, cluster);
    await receivers.untilPings(1);
    const lost = [cluster.machine(1), cluster.machine(2)];
    const lossMs = Date.now();
    await Promise.all(lost.map((machine) => machine.crash()));
    const { text, arrivalMs } = await receivers.next("problem.opened", "no_quorum");
    context.diagnostic(`the message arrived ${arrivalMs - lossMs} ms after the loss`);
    assert.match(text, /node-3 cannot reach a majority/);

    await Promise.all(lost.map((machine) => machine.start()));
    await receivers.next("problem.ended", "no_quorum");
    await receivers.untilPings(2);
    const aboutQuorum = receivers.mails.flatMap(
      ({ subject = "" }) => /\w+: The cluster has lost its quorum/.exec(subject) ?? [],
    );
    assert.deepEqual(aboutQuorum, [
      "Failure: The cluster has lost its quorum",
      "Resolved: The cluster has lost its quorum",
    ]);
  }));
