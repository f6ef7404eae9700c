/**
 * Entry point of the programs of a network: `main.ts ROLE DIRECTORY`. Prints one line when it is
 * ready. It ends on SIGTERM, and when its journal is deleted.
 *
 * It runs in the jail, and its directory is its working directory. The argument only identifies it in `ps`.
 */
import { causeChain } from "#base/errors.ts";
import { atMost } from "#base/waiting.ts";
import { createStderrTasks } from "#process/stderr-tasks.ts";
import { createSystemClock } from "#telemetry/system-clock.ts";
import { serveQuestions } from "../programs/control-socket.ts";
import { followJournal } from "../programs/journal.ts";
import { JOURNAL_NAME, type Role } from "../programs/role.ts";
import { createFloatingAddress } from "../publish/floating-address.ts";
import { createProxy } from "../publish/proxy.ts";

/** The daemon announces its changes, but may end before it does. */
const READ_INTERVAL_MS = 1_000;
/** A proxy that was replaced gets this long to finish its connections. */
const HAND_OVER_MS = 3_600_000;

const clock = createSystemClock({ keepsAlive: true });
const tasks = createStderrTasks();

async function run<Value>(role: Role<Value>): Promise<void> {
  const startTimeMs = Date.now();
  const journal = followJournal<Value>(JOURNAL_NAME, (key, value) => role.set(key, value));
  if (!journal.read()) throw new Error("its journal is missing");

  async function follow(): Promise<void> {
    if (journal.read()) return;
    await role.remove?.();
    process.exit(0);
  }

  const control = await serveQuestions(async (question, signal) => {
    await follow();
    if (question.kind !== "status") return role.answer?.(question, signal);
    const { counts, problems } = role.status();
    const failing = tasks.failing().map(({ name, message }) => `the task ${name} has failed: ${message}`);
    return { startTimeMs, counts, problems: [...problems, ...failing] };
  });
  await role.start();

  async function stop(): Promise<void> {
    await follow();
    const handedOver = role.handOver?.();
    control.close();
    await atMost(clock, HAND_OVER_MS, handedOver ?? Promise.resolve());
    process.exit(0);
  }

  process.once("SIGTERM", () => {
    stop().catch(exitWith);
  });
  tasks
    .repeat({ name: "network_programs", clock }, () => follow().then(() => READ_INTERVAL_MS, exitWith))
    .start(READ_INTERVAL_MS);
  process.stdout.on("error", () => {}).write("ready\n");
}

/** The daemon reports the last line, and starts the program again. */
function exitWith(error: Error): never {
  process.stderr.write(`${error.stack}\n${causeChain(error).join(": ")}\n`);
  process.exit(1);
}

process.on("uncaughtException", exitWith);

const [roleName] = process.argv.slice(2);
if (roleName === "proxy") await run(createProxy(clock, tasks));
else await run(createFloatingAddress(clock, tasks));
