/** Tells the holder of floating addresses whether the proxy works. It needs no daemon, and its socket only reads. */
import { chmodSync, mkdirSync } from "node:fs";
import { join } from "node:path";
import { askHaproxy, readStatistics } from "../haproxy/runtime-socket.ts";
import { parseBackendName } from "./proxy-names.ts";

export const STATUS_SOCKET_NAME = "status";

/** Only root can enter it. */
export function proxyDirOf(runDir: string): string {
  return join(runDir, "proxy");
}

/** The keeper lets everybody pass the parent of its directory, so that is a further folder. */
export function proxyProgramDirOf(runDir: string): string {
  return join(proxyDirOf(runDir), "haproxy", "processes");
}

/** It has the socket of the process that serves. It is never deleted, so a jail can keep it mounted. */
export function proxyStatusDirOf(runDir: string): string {
  return join(proxyDirOf(runDir), "status");
}

export function makeProxyStatusDir(runDir: string): void {
  mkdirSync(proxyStatusDirOf(runDir), { recursive: true });
  chmodSync(proxyStatusDirOf(runDir), 0o755);
}

/**
 * `dead`: no process answers before the signal is aborted. `unreachable`: the services have VMs, but none of them answers.
 * A VM that refuses connections does answer, and another node would do no better. That also holds for one that moves.
 */
export function askProxyStatus(
  statusDir: string,
  serviceIds: readonly string[],
  signal: AbortSignal,
): Promise<"serving" | "unreachable" | "dead"> {
  const ask = () => askProcess(join(statusDir, STATUS_SOCKET_NAME), serviceIds, signal);
  // A process that was just replaced may end during the question.
  return ask()
    .catch(ask)
    .catch(() => "dead");
}

async function askProcess(socketPath: string, serviceIds: readonly string[], signal: AbortSignal) {
  let isUnreachable = false;
  const answer = await askHaproxy(socketPath, serviceIds.length === 0 ? "show version" : "show backend", signal);
  for (const backend of answer.split("\n")) {
    const { serviceId = "", isPatient } = parseBackendName(backend) ?? {};
    if (!serviceIds.includes(serviceId)) continue;
    for (const { status = "", last_chk: reason = "" } of await readStatistics(socketPath, `${backend} 4 -1`, signal)) {
      if (isPatient && status !== "MAINT") return "serving";
      if (status.startsWith("UP") || (status.startsWith("DOWN") && /refused|consecutive/.test(reason)))
        return "serving";
      isUnreachable ||= status.startsWith("DOWN");
    }
  }
  return isUnreachable ? "unreachable" : "serving";
}
