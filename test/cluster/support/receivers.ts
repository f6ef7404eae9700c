/** Receivers of notifiers that every machine of a test cluster finds on its own loopback address. */
import { writeFile } from "node:fs/promises";
import { join } from "node:path";
import type { TestContext } from "node:test";
import { fromJson, type JsonValue } from "@bufbuild/protobuf";
import { Webhook } from "standardwebhooks";
import { type Problem, ProblemSchema } from "#gen/api/blixard/v1/problem_pb.ts";
import { SIGNING_KEY, startHttpReceiver, startMailReceiver } from "#test/support/receivers.ts";
import { waitFor } from "#test/support/wait-for.ts";
import { forwardOtlp } from "./signals/signal-scene.ts";
import type { TestCluster } from "./test-cluster.ts";

export interface Delivery {
  readonly type: string;
  readonly title: string;
  readonly text: string;
  readonly link: string;
  readonly problem: Problem;
  readonly arrivalMs: number;
}

const [HTTP_PORT, MAIL_PORT] = [8900, 8925];

/** Creates a webhook, mail and a ping for the whole cluster. */
export async function startReceivers(context: TestContext, { machines, network }: TestCluster) {
  const [http, { address, mails }] = await Promise.all([startHttpReceiver(context), startMailReceiver(context)]);
  for (const { number } of machines) {
    for (const [port, grpcEndpoint] of [[HTTP_PORT, http.url] as const, [MAIL_PORT, `smtp://${address}`] as const]) {
      const forwarder = await forwardOtlp(network.prefix(number), { grpcEndpoint }, port);
      context.after(() => forwarder[Symbol.dispose]());
    }
  }
  for (const { node } of machines.slice(0, 1)) {
    const keyFile = join(node.directory, "signing.key");
    await writeFile(keyFile, SIGNING_KEY);
    for (const words of [
      `hook http://127.0.0.1:${HTTP_PORT}/hook --signing-key-file ${keyFile}`,
      `mail smtp://127.0.0.1:${MAIL_PORT} --from blixard@example.com --to ops@example.com`,
      `alive http://127.0.0.1:${HTTP_PORT}/ping --format ping --every 10s`,
    ])
      await node.json(`notifier create ${words} --cluster --reach nodes`.split(" "));
  }

  const verified: Delivery[] = [];
  function deliveries(): readonly Delivery[] {
    // The verifier refuses a request that has become old, so it sees each only once.
    for (const { body, headers, timeMs } of http.requests
      .filter(({ path }) => path === "/hook")
      .slice(verified.length)) {
      const { type, data } = new Webhook(SIGNING_KEY).verify(body, headers as Record<string, string>) as {
        readonly type: string;
        readonly data: Pick<Delivery, "title" | "text" | "link"> & { readonly problem: JsonValue };
      };
      verified.push({ ...data, type, problem: fromJson(ProblemSchema, data.problem), arrivalMs: timeMs });
      // A diagnostic would be lost if the test is stopped.
      console.log(`${new Date(timeMs).toISOString()} ${data.title}\n${data.text}\n${data.link}`);
    }
    return verified;
  }

  const pingCount = (): number => http.requests.filter(({ path }) => path === "/ping").length;
  return {
    mails,
    deliveries,
    /** Waits for the webhook of this type about a problem of this kind. */
    next: (type: string, kind: string) =>
      waitFor(`${type} of ${kind}`, () =>
        deliveries().find((each) => each.type === type && each.problem.kind === kind),
      ),
    /** Two pings prove that a leader has run for the time in which it reports a problem. */
    async untilPings(count: number): Promise<void> {
      const before = pingCount();
      await waitFor(`${count} pings`, () => pingCount() >= before + count);
    },
  };
}
