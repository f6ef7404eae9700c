/** A cluster with real guests whose calls are read. It exports to a receiver in the test. */
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { appendFile } from "node:fs/promises";
import type { TestContext } from "node:test";
import { promisify } from "node:util";
import { type OtlpReceiver, startOtlpReceiver } from "#test/support/otlp-receiver.ts";
import { waitFor } from "#test/support/wait-for.ts";
import type { MachineNetwork } from "./machine-network.ts";
import { forwardOtlp } from "./signals/signal-scene.ts";
import { type ClusterMachine, type TestCluster, withCluster } from "./test-cluster.ts";

export type CallSite = ReturnType<typeof openSite>;

const OTLP_PORT = 4317;
const COMMAND_TIMEOUT_MS = 15 * 60_000;
/** It prints the status, or the code of its error. */
const CLIENT = `const [host, path, secret] = process.argv.slice(1);
const headers = { host, authorization: "Bearer " + secret, cookie: "session=" + secret };
http.get({ host: "127.0.0.1", path, headers }, (answer) => console.log(answer.resume().statusCode))
  .on("error", ({ code }) => console.log(code))`;

export async function withCallSite(
  context: TestContext,
  nodes: number,
  work: (site: CallSite) => Promise<void>,
): Promise<void> {
  await using receiver = await startOtlpReceiver();
  using forwarders = new DisposableStack();
  async function prepare({ node, number }: ClusterMachine, network: MachineNetwork): Promise<void> {
    forwarders.use(await forwardOtlp(network.prefix(number), receiver, OTLP_PORT));
    const endpoint = `otlp_endpoint = "http://127.0.0.1:${OTLP_PORT}"`;
    await appendFile(node.configFile, `\n[observability.tracing]\n${endpoint}\nsampling_ratio = 0.0\n`);
  }
  await withCluster(context, { nodes, driver: "qemu", prepare }, (cluster) => work(openSite(cluster, receiver)));
}

function openSite(cluster: TestCluster, receiver: OtlpReceiver) {
  /** @param line words without spaces; `more` may have them */
  async function blixard(line: string, ...more: readonly string[]): Promise<string> {
    const words = [...line.split(" "), ...more];
    const { exitCode, stdout, stderr } = await cluster.machine(1).node.cli(words, { timeoutMs: COMMAND_TIMEOUT_MS });
    assert.equal(exitCode, 0, `${line}: ${stdout}${stderr}`);
    return stdout;
  }

  /** Asks the route at the second node. Resolves with the status. @param secret is sent in two headers */
  async function get(host: string, path: string, secret = "none"): Promise<string> {
    const [program, ...args] = [...cluster.network.prefix(2), process.execPath, "-e", CLIENT, host, path, secret];
    return (await promisify(execFile)(program, args)).stdout.trim();
  }

  const spansOf = (traceId: string) => receiver.spans.filter((span) => span.traceId === traceId);

  return {
    ...{ cluster, receiver, blixard, get, spansOf },
    /** Resolves with the ID of the trace that the edge has begun for a request to this path during `work`. */
    async traceOf(path: string, leastMs: number, work: () => Promise<unknown>): Promise<string> {
      const known = receiver.spans.length;
      await work();
      const { traceId } = await waitFor(`the edge's span of ${path}`, () =>
        receiver.spans.slice(known).find(({ resource, attributes, message }) => {
          const durationMs = Number(message.endTimeUnixNano - message.startTimeUnixNano) / 1e6;
          return (
            resource["service.name"] === "blixard-edge" && attributes["url.path"] === path && durationMs >= leastMs
          );
        }),
      );
      return traceId;
    },
    /** Resolves with the output of the command, once it matches. */
    async shows(line: string, pattern: RegExp): Promise<string> {
      let output = "";
      const matches = async () => pattern.test((output = (await cluster.machine(1).node.cli(line.split(" "))).stdout));
      await waitFor(`${pattern} from ${line}`, matches).catch((cause: unknown) => {
        throw new Error(`it showed:\n${output}`, { cause });
      });
      return output;
    },
  };
}
