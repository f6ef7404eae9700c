/**
 * Entry point of the guardian's process. Prints one line when it is ready or has failed.
 *
 * The daemon reads this line if it started the guardian. As a service (`--service`), the line is for humans, and the
 * service manager is notified.
 *
 * If node and guardian shared a systemd unit, restarting the node would end its guests or leave them in an orphaned
 * control group. So the guardian has its own unit, which starts first. `blixard guardian run` replaces itself with it
 * by exec, so the PID stays the same.
 */
import { parseArgs } from "node:util";
import { BlixardError, causeChain } from "#base/errors.ts";
import { readBootId, readIdentity, readUptimeSeconds } from "#process/identity.ts";
import { writesToJournal } from "#process/journal.ts";
import { notifyServiceManager, type ServiceState } from "#process/service-manager.ts";
import { toStorageError } from "#process/storage-error.ts";
import { createSystemClock } from "#telemetry/system-clock.ts";
import { type Guardian, startGuardian } from "./guardian.ts";
import { encodeLine } from "./protocol.ts";

const SIGTERM_EXIT_CODE = 143;
/** The most that a guest gets, whatever its stop timeout is. The unit's TimeoutStopSec must be longer. */
const SERVICE_POWER_OFF_MS = 120_000;

/** Read before the arguments are checked, because it determines where errors are reported. */
const isService = process.argv.includes("--service");

let guardian: Guardian | undefined;
let stopNotification: Promise<void> | undefined;

/** Its guests would end with it, so once it is ready, it continues after any error. */
function survive(what: string, error: unknown): void {
  if (guardian === undefined) throw error;
  guardian.log(what, {}, error);
}

function stop(signal: NodeJS.Signals): void {
  // It has no guests before it is ready.
  if (guardian === undefined) process.exit(SIGTERM_EXIT_CODE);
  stopNotification ??= notify(guardian, "stopping");
  guardian.stop(signal);
}

process.on("uncaughtException", (error) => survive("uncaught exception", error));
process.on("unhandledRejection", (error) => survive("unhandled rejection", error));
process.on("SIGHUP", () => {});
process.on("SIGTERM", stop);
process.on("SIGINT", stop);

try {
  const started = await startFromArguments();
  guardian = started;
  process.stdout.write(isService ? `the guardian serves, pid ${process.pid}\n` : encodeLine({ result: "ready" }));
  await notify(started, "ready");
  await started.ended;
  // The program that notifies the service manager must end with us.
  await stopNotification;
  process.exit(0);
} catch (error) {
  const failure = toStorageError(error, "the guardian's directory");
  const { code, hint } = failure;
  const message = causeChain(failure).join(": ");
  // 2 means an operator error, as for `node run`.
  if (isService) {
    const priority = writesToJournal(process.env) ? "<3>" : "";
    const lines = [`${code}: ${message}`, ...(hint === undefined ? [] : [hint])];
    process.stderr.write(lines.map((line) => `${priority}${line}\n`).join(""), () => process.exit(2));
  } else {
    process.stdout.write(encodeLine({ error: { code, message, hint } }), () => process.exit(1));
  }
}

async function notify({ log }: Guardian, state: ServiceState): Promise<void> {
  if (!isService) return;
  await notifyServiceManager(state, { environment: process.env }).catch((error: unknown) =>
    log("cannot notify the service manager", { state }, error),
  );
}

function startFromArguments(): Promise<Guardian> {
  const { values } = parseArgs({
    options: {
      "state-dir": { type: "string" },
      socket: { type: "string" },
      service: { type: "boolean" },
      "idle-timeout-ms": { type: "string", default: "60000" },
      "power-off-ms": { type: "string", default: isService ? String(SERVICE_POWER_OFF_MS) : "0" },
      // Tests use another boot ID and another clock.
      "boot-id": { type: "string", default: readBootId() },
      "uptime-file": { type: "string", default: "/proc/uptime" },
    },
  });
  const identity = readIdentity(process.pid);
  const stateDir = values["state-dir"];
  const socketPath = values.socket;
  if (identity === undefined || stateDir === undefined || socketPath === undefined) {
    throw new BlixardError("USAGE", "usage: guardian --state-dir DIR --socket PATH");
  }
  return startGuardian({
    stateDir,
    socketPath,
    identity,
    bootId: values["boot-id"],
    idleTimeoutMs: isService ? undefined : Number(values["idle-timeout-ms"]),
    powerOffMs: Number(values["power-off-ms"]),
    clock: createSystemClock(),
    readUptimeSeconds: () => readUptimeSeconds(values["uptime-file"]),
  });
}
