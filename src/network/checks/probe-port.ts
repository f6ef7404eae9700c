/** Tests one port of a guest on this node. It reads nothing that the guest sends. */
import { BlixardError } from "#base/errors.ts";
import { findTool, type FindToolOptions } from "#process/find-tool.ts";
import { runCommand } from "#process/run.ts";
import type { PortState } from "../network-plane.ts";

export interface PortProbe {
  readonly address: string;
  readonly port: number;
  /** It tries again until its time is over. That saves the daemon a process for each attempt. */
  readonly keepsTrying: boolean;
}

const NOT_CONNECTED = 3;
const PROBE_TIMEOUT_MS = 2_000;

/**
 * Node.js cannot enter a namespace, and a guest that starts must not wait for the checker, so bash connects. The kernel
 * gives it the gateway's address, to which rules do not apply.
 * @throws BlixardError TOOL_MISSING, TOOL_FAILED; the signal's reason
 */
export async function probePort(
  routerPath: string,
  { address, port, keepsTrying }: PortProbe,
  tools: FindToolOptions,
  signal: AbortSignal,
): Promise<PortState> {
  const script = `until true <>"/dev/tcp/$1/$2"; do ${keepsTrying ? "sleep 0.2" : `exit ${NOT_CONNECTED}`}; done`;
  const { code, stderr, timedOut } = await runCommand({
    command: findTool("nsenter", tools),
    args: [`--net=${routerPath}`, "--", findTool("bash", tools), "-c", script, "blixard-probe", address, String(port)],
    environment: { PATH: tools.path, LC_ALL: "C" },
    timeoutMs: PROBE_TIMEOUT_MS,
    signal,
  });
  if (code === 0) return "listening";
  if (timedOut || code === NOT_CONNECTED) return stderr.includes("Connection refused") ? "refused" : "silent";
  throw new BlixardError("TOOL_FAILED", `cannot test port ${port} of ${address}: ${stderr.trim()}`, {
    hint: "`blixard network get` shows the problems of the network.",
  });
}
