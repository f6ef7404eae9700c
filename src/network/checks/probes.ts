/** Single tests of a guest's port. They run in the namespace of its network. */
import { get } from "node:http";
import { connect } from "node:net";
import { systemCodeOf } from "#base/system-error.ts";
import type { HealthCheck } from "#model/network/network.ts";

export interface Target {
  readonly address: string;
  readonly port: number;
  /** Our own address. It decides whether the network's rules apply. */
  readonly source: string;
}

export const portStates = ["listening", "refused", "silent"] as const;
type PortState = (typeof portStates)[number];

export const PROBE_TIMEOUT_MS = 2_000;
const NO_ANSWER = `no answer within ${PROBE_TIMEOUT_MS / 1000} s`;

export function probePort({ address, port, source }: Target): Promise<PortState> {
  return new Promise((resolve) => {
    const socket = connect({
      host: address,
      port,
      localAddress: source,
      signal: AbortSignal.timeout(PROBE_TIMEOUT_MS),
    });
    socket.on("error", (error) => resolve(systemCodeOf(error) === "ECONNREFUSED" ? "refused" : "silent"));
    socket.once("connect", () => {
      socket.destroy();
      resolve("listening");
    });
  });
}

/** Returns why the check fails, or undefined if it passes. */
export async function runCheck(target: Target, check: HealthCheck): Promise<string | undefined> {
  if (check.kind === "http") return getStatus(target, check.path).then(describeStatus, describeError);
  return { listening: undefined, refused: "connection refused", silent: NO_ANSWER }[await probePort(target)];
}

/** Enough for a usual body, so that the guest's server does not log a broken connection. */
const MAXIMUM_BODY_BYTES = 16 * 1024;

function getStatus({ address, port, source }: Target, path: string): Promise<number> {
  return new Promise((resolve, reject) => {
    const signal = AbortSignal.timeout(PROBE_TIMEOUT_MS);
    const headers = { "user-agent": "blixard-health-check" };
    const request = get(
      { host: address, port, localAddress: source, path, headers, agent: false, signal },
      (response) => {
        let bytes = 0;
        response.on("error", () => {});
        response.on("data", (chunk: Buffer) => {
          bytes += chunk.length;
          if (bytes > MAXIMUM_BODY_BYTES) response.destroy();
        });
        resolve(response.statusCode ?? 0);
      },
    );
    // After a switch of protocols, there is neither a response nor an error.
    request.on("error", reject).on("close", () => reject(new Error("closed")));
  });
}

function describeStatus(status: number): string | undefined {
  return status >= 200 && status < 400 ? undefined : `status ${status}`;
}

/** Never quotes the guest. */
function describeError(error: unknown): string {
  const code = systemCodeOf(error) ?? "";
  if (code === "ECONNREFUSED") return "connection refused";
  if (code === "ABORT_ERR") return NO_ANSWER;
  if (code === "ECONNRESET") return "connection closed without an answer";
  return code === "" || code.startsWith("HPE_") ? "the answer is not valid HTTP" : `error ${code}`;
}
