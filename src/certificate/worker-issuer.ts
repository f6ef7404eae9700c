/** Runs each order in a jailed process, so that the daemon neither loads the library nor talks to the ACME server. */
import { readFile } from "node:fs/promises";
import { join } from "node:path";
import { BlixardError } from "#base/errors.ts";
import { parseJson } from "#base/json.ts";
import { Secret } from "#base/secret.ts";
import type { FindToolOptions } from "#process/find-tool.ts";
import { asHttpsClient, httpsClientEnvironment } from "#process/jail/https-client.ts";
import { jailProgram } from "#process/jail/jail.ts";
import { filesOfEntry } from "#process/jail/program-files.ts";
import { fixedUser } from "#process/jail/user-ids.ts";
import { NODE_FLAGS } from "#process/node-flags.ts";
import { runCommand } from "#process/run.ts";
import type { Issuer, OrderRequest } from "./issuer.ts";
import { reportSchema, type WorkerRequest } from "./worker-protocol.ts";

/** The section `[acme]` of the configuration describes them. */
export interface AcmeSettings {
  readonly directoryUrl: string;
  readonly email?: string | undefined;
  readonly caFile?: string | undefined;
  readonly eabKeyId?: string | undefined;
  readonly eabHmacKey?: Secret | undefined;
  readonly orderTimeoutMs: number;
}

/** The worker keeps the order's deadline itself. It gets this much longer to start and to report. */
const GRACE_MS = 60_000;

export function createWorkerIssuer(
  settings: AcmeSettings,
  { tools, runDir }: { readonly tools: FindToolOptions; readonly runDir: string },
): Issuer {
  // When run from source, it is in this folder. In a bundle, it is beside the entry point.
  const entry = join(import.meta.dirname, import.meta.filename.endsWith(".ts") ? "main.ts" : "../acme-worker.js");
  return {
    async order(request, signal) {
      const user = process.getuid?.() === 0 ? fixedUser("acme") : undefined;
      const program = jailProgram(process.execPath, asHttpsClient({ user, reads: filesOfEntry(entry) }, runDir), tools);
      const ended = await runCommand({
        ...program,
        args: [...NODE_FLAGS.worker, entry],
        environment: { ...program.environment, ...httpsClientEnvironment() },
        input: JSON.stringify(await toWorkerRequest(settings, request)),
        timeoutMs: settings.orderTimeoutMs + GRACE_MS,
        signal,
      });
      if (ended.code !== 0)
        throw workerFailed(`it ended with ${ended.signal ?? `exit code ${ended.code}`}: ${ended.stderr}`);
      const { steps, result } = parseJson(reportSchema, ended.stdout, workerFailed);
      return { steps, result: result.state === "issued" ? { ...result, keyPem: new Secret(result.keyPem) } : result };
    },
  };
}

async function toWorkerRequest(settings: AcmeSettings, { hosts, accountKey }: OrderRequest): Promise<WorkerRequest> {
  const { directoryUrl, email, caFile, eabKeyId = "", eabHmacKey, orderTimeoutMs } = settings;
  return {
    directoryUrl,
    email,
    authoritiesPem: caFile && (await readFile(caFile, "utf8")),
    binding: eabHmacKey && { kid: eabKeyId, hmacKey: eabHmacKey.reveal() },
    accountKeyPem: accountKey.reveal(),
    hosts: [...hosts],
    timeoutMs: orderTimeoutMs,
  };
}

function workerFailed(problem: string): BlixardError {
  const hint = "Run `blixard node doctor` on this node.";
  return new BlixardError("TOOL_FAILED", `the worker of the order gave no usable report: ${problem}`, { hint });
}
