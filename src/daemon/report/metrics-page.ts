/** Reads the metrics page of the node on this machine, for `blixard node report`. */
import { BlixardError } from "#base/errors.ts";
import type { Config } from "#config/config.ts";
import { requestSmall } from "#telemetry/doctor/http-request.ts";
import { readOwnEndpoints } from "../doctor/running-node.ts";

const MAXIMUM_BYTES = 8 * 2 ** 20;

export async function* readMetricsPage(config: Config, signal: AbortSignal): AsyncGenerator<string> {
  const url = (await readOwnEndpoints(config))?.metrics;
  if (url === undefined) throw new BlixardError("NODE_UNREACHABLE", "no node runs that has a metrics page");
  if (url === "") throw new BlixardError("NODE_UNREACHABLE", "the node's metrics page is off");
  const { statusCode, body } = await requestSmall({
    url,
    headers: credentialsOf(config),
    // This is our own server, and its certificate may be for another name.
    trustAnyCertificate: true,
    maximumBytes: MAXIMUM_BYTES,
    signal,
  });
  if (statusCode !== 200) {
    const hint = "Give this command the node's configuration.";
    throw new BlixardError("NODE_UNREACHABLE", `${url} answers HTTP ${statusCode}`, { hint });
  }
  yield body.toString();
  if (body.length >= MAXIMUM_BYTES) throw new BlixardError("REQUEST_TOO_LARGE", "the page is too large");
}

function credentialsOf({ observability }: Config): Record<string, string> {
  const { bearerToken, basicAuth } = observability.metrics.httpServer;
  if (bearerToken !== undefined) return { authorization: `Bearer ${bearerToken.reveal()}` };
  if (basicAuth.password === undefined) return {};
  const pair = Buffer.from(`${basicAuth.username}:${basicAuth.password.reveal()}`);
  return { authorization: `Basic ${pair.toString("base64")}` };
}
