/** Finds the node that runs on the doctor's data directory. It may have other settings than the doctor has. */
import { existsSync } from "node:fs";
import { readFile } from "node:fs/promises";
import { join } from "node:path";
import { createClient } from "@connectrpc/connect";
import { createConnectTransport } from "@connectrpc/connect-node";
import * as z from "zod/mini";
import { matchJson } from "#base/json.ts";
import type { Config } from "#config/config.ts";
import { defaultDataDirectory, ENDPOINTS_FILE, resolveRunDirectory } from "#config/paths.ts";
import { NodeService } from "#gen/api/blixard/v1/node_pb.ts";
import type { DiagnoseTelemetryResponse } from "#gen/api/blixard/v1/telemetry_pb.ts";
import { readIdentity } from "#process/identity.ts";
import { parseServerAddress, type ServerAddress } from "#base/url-parts.ts";
import { checksToMessages } from "../telemetry/diagnosis-message.ts";

export interface OwnNode {
  readonly bind: ServerAddress | undefined;
  /** Undefined: it has no metrics page. */
  readonly metricsBind: ServerAddress | undefined;
  /** As `Node.etcd_problem` of the API. Undefined: the cluster did not answer. */
  readonly etcdProblem: string | undefined;
}

const CALL_TIMEOUT_MS = 10_000;
const DIAGNOSIS_TIMEOUT_MS = 150_000;

const endpointsFile = z.object({
  nodeId: z.string(),
  pid: z.number(),
  startTime: z.string(),
  api: z.object({ unix: z.string(), tcp: z.string() }),
  metrics: z.prefault(z.string(), ""),
});

/** Undefined if no node runs on this data directory. */
export async function readOwnEndpoints({ node }: Config): Promise<z.output<typeof endpointsFile> | undefined> {
  const path = join(node.runDir ?? resolveRunDirectory(node.dataDir, process.env), ENDPOINTS_FILE);
  const found = matchJson(endpointsFile, await readFile(path, "utf8").catch(() => ""));
  return found !== undefined && String(readIdentity(found.pid)?.startTicks) === found.startTime ? found : undefined;
}

/** Undefined if no node runs on this data directory. */
export async function findOwnNode(config: Config, signal: AbortSignal): Promise<OwnNode | undefined> {
  const found = await readOwnEndpoints(config);
  if (found === undefined) return undefined;
  const answer = await clientAt(found.api.unix)
    .getNode({ node: found.nodeId }, { signal, timeoutMs: CALL_TIMEOUT_MS })
    .catch(() => undefined);
  return {
    bind: parseServerAddress(found.api.tcp),
    metricsBind: parseServerAddress(URL.parse(found.metrics)?.host ?? ""),
    etcdProblem: answer?.node?.etcdProblem,
  };
}

/** Lets the running node make the checks, with its own settings. Undefined: none runs, or it does not answer. */
export async function askOwnNode(
  config: Config,
  signal: AbortSignal,
): Promise<readonly DiagnoseTelemetryResponse[] | undefined> {
  const found = await readOwnEndpoints(config);
  if (found === undefined) return undefined;
  const answer = await clientAt(found.api.unix)
    .diagnoseNode({ node: found.nodeId }, { signal, timeoutMs: DIAGNOSIS_TIMEOUT_MS })
    .catch(() => undefined);
  return answer && checksToMessages(answer.hostChecks);
}

function clientAt(socketPath: string) {
  const nodeOptions = { socketPath, agent: false };
  return createClient(
    NodeService,
    createConnectTransport({ baseUrl: "http://localhost", httpVersion: "1.1", nodeOptions }),
  );
}

/** The package's node runs as root, so other users cannot ask it. */
export function hasNodeOfRoot(): boolean {
  const installed = resolveRunDirectory(defaultDataDirectory({ isRoot: true, workingDirectory: "/" }), {}, 0);
  return existsSync(join(installed, ENDPOINTS_FILE));
}
