/**
 * Reports the state of this process to the service manager that started it (systemd, `Type=notify`).
 *
 * The protocol is one datagram to `$NOTIFY_SOCKET`. Node.js does not support Unix datagram sockets, so systemd's own
 * `systemd-notify` sends it. With sufficient privileges (root's CAP_SYS_ADMIN), it sends on behalf of this process. The
 * unit can then use `NotifyAccess=main`, which ignores messages from guests; otherwise it needs `NotifyAccess=all`.
 */
import { BlixardError, unlessThrown } from "#base/errors.ts";
import { findTool } from "./find-tool.ts";
import { runCommand } from "./run.ts";

export type ServiceState = "ready" | "stopping";

export interface NotifyOptions {
  /** Uses `NOTIFY_SOCKET` and `PATH`. */
  readonly environment: Readonly<Record<string, string | undefined>>;
  /** One line for humans, shown by `systemctl status`. */
  readonly status?: string | undefined;
}

const TIMEOUT_MS = 10_000;
const assignments: Readonly<Record<ServiceState, string>> = { ready: "READY=1", stopping: "STOPPING=1" };

/** False without a service manager, and if it does not answer. It stops a service in the same way for any reason. */
export async function isHostShuttingDown({
  NOTIFY_SOCKET = "",
  PATH = "",
}: NotifyOptions["environment"]): Promise<boolean> {
  const command = NOTIFY_SOCKET === "" ? undefined : unlessThrown(() => findTool("systemctl", { path: PATH }));
  if (command === undefined) return false;
  const { stdout } = await runCommand({ command, args: ["is-system-running"], timeoutMs: TIMEOUT_MS });
  return stdout.trim() === "stopping";
}

/**
 * Does nothing without a service manager.
 * @throws BlixardError TOOL_MISSING, TOOL_FAILED if the service manager was not notified
 */
export async function notifyServiceManager(state: ServiceState, options: NotifyOptions): Promise<void> {
  const { NOTIFY_SOCKET: socket, PATH: path = "" } = options.environment;
  if (socket === undefined || socket === "") return;
  const { code, stderr } = await runCommand({
    command: findTool("systemd-notify", { path }),
    args: ["--no-block", assignments[state], ...(options.status === undefined ? [] : [`STATUS=${options.status}`])],
    environment: { PATH: path, NOTIFY_SOCKET: socket },
    timeoutMs: TIMEOUT_MS,
  });
  if (code !== 0) {
    const message = `cannot send ${assignments[state]} to the service manager: ${stderr.trim()}`;
    throw new BlixardError("TOOL_FAILED", message, {
      hint: "If the service does not run as root, set NotifyAccess=all in its unit.",
    });
  }
}
