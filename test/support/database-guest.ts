/** A node with one VM that has a database, for tests of `src/agent/database/`. */
import { spawn } from "node:child_process";
import { once } from "node:events";
import { createDatabases, type DatabaseVm } from "#agent/database/databases.ts";
import type { Clock } from "#base/clock.ts";
import { BlixardError } from "#base/errors.ts";
import { vmDbQuestions } from "#gen/telemetry/metrics.ts";
import type { GuestChannel, GuestCommand } from "#runtime/guest-channel.ts";
import type { CallDetail } from "#telemetry/guest-port.ts";
import { createMemoryTelemetry } from "./memory-telemetry.ts";

export const [WEB, WORKER] = ["127.0.0.2", "127.0.0.3"];
export const VM_ID = "vm-1";
export const CALL_CONTEXT = { traceId: "a".repeat(32), spanId: "b".repeat(16), sampled: true };

export function createDatabaseNode(guest: Pick<GuestChannel, "run">, clock: Clock, command: readonly string[] = []) {
  const telemetry = createMemoryTelemetry();
  const spans: CallDetail[] = [];
  const commands: GuestCommand[] = [];
  const run: GuestChannel["run"] = (each, signal) => (commands.push(each), guest.run(each, signal));
  const vm: DatabaseVm = {
    ...{ vmId: VM_ID, vmName: "db", project: "default", status: { state: "running" }, machine: { guest: { run } } },
    assignment: { generation: 1, spec: { entrypoint: [], command, programs: [] } },
  };
  const state = { vm: vm as DatabaseVm | undefined, isRead: true };
  const databases = createDatabases({
    findVm: () => state.vm,
    isRead: () => state.isRead,
    partyAt: (_, address) => ({ kind: "group", name: address === WEB ? "web" : "worker", program: "", version: 1 }),
    recordSpan: (_, span) => spans.push(span),
    clock,
    telemetry,
  });
  async function countResults(): Promise<Readonly<Record<string, number>>> {
    await telemetry.collect();
    const series = telemetry.series(vmDbQuestions);
    return Object.fromEntries(
      series.map((each) => [String(each.attributes["blixard.db.question.result"]), each.value]),
    );
  }
  return { databases, telemetry, spans, commands, state, countResults, [Symbol.dispose]: databases[Symbol.dispose] };
}

/** Runs the guest's commands on this machine, with only these variables. It has no further users. */
export function guestOnThisMachine(variables: Readonly<Record<string, string>>): Pick<GuestChannel, "run"> {
  return {
    async run({ argv: [program = "", ...words], environment, user }, signal) {
      if (user !== undefined) throw new BlixardError("GUEST_REQUEST_FAILED", `the guest has no user ${user}`);
      const child = spawn(program, words, { env: { PATH: "/usr/bin:/bin", ...variables, ...environment }, signal });
      child.stdin.on("error", () => undefined);
      return {
        ...{ stdin: child.stdin, stdout: child.stdout, stderr: child.stderr },
        exit: once(child, "close").then(([code]) => ({ kind: "exited", code: Number(code) })),
        kill: (number) => void child.kill(number),
        resize: () => undefined,
        [Symbol.dispose]: () => void child.kill("SIGKILL"),
      };
    },
  };
}
