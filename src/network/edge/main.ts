/**
 * Entry point of our own programs at the edge: `main.ts ROLE DIRECTORY`. It reads its settings again on
 * SIGHUP. It ends on SIGTERM, and when its settings are deleted.
 *
 * It runs in the jail, and its directory is its working directory. That argument only identifies it in `ps`.
 */
import { existsSync, readFileSync } from "node:fs";
import { causeChain } from "#base/errors.ts";
import { createStderrTasks } from "#process/stderr-tasks.ts";
import { createSystemClock } from "#telemetry/system-clock.ts";
import { startHolder } from "../floating/holder.ts";
import { startRelay } from "../udp/relay.ts";
import { serveQuestions, SETTINGS_NAME } from "../programs/questions.ts";
import type { Role, RoleHost } from "../programs/role.ts";

/** The daemon announces its changes, but may end before it does. */
const READ_INTERVAL_MS = 1_000;

const [roleName] = process.argv.slice(2);
const clock = createSystemClock({ keepsAlive: true });
const tasks = createStderrTasks();

async function run<Settings>(start: (settings: Settings, host: RoleHost) => Promise<Role<Settings>>): Promise<void> {
  let text = readFileSync(SETTINGS_NAME, "utf8");
  // Only the daemon can write the file, so its content is trusted.
  const parse = (): Settings => JSON.parse(text) as Settings;
  const role = await start(parse(), { clock, tasks });

  async function stop(): Promise<void> {
    await (existsSync(SETTINGS_NAME) ? role.finish?.() : role.remove?.());
    process.exit(0);
  }

  async function follow(): Promise<void> {
    if (!existsSync(SETTINGS_NAME)) return stop();
    const before = text;
    text = readFileSync(SETTINGS_NAME, "utf8");
    if (text !== before) role.apply(parse());
  }

  const task = { name: "network_programs", warning: "cannot follow the daemon", clock } as const;
  process.on("SIGHUP", () => tasks.run(task, follow)).on("SIGTERM", () => tasks.run(task, stop));
  tasks.repeat(task, () => follow().then(() => READ_INTERVAL_MS)).start();
  await serveQuestions((question) => role.answer(question));
}

// The daemon reports the last lines, and starts the program again.
process.on("uncaughtException", (error) => {
  process.stderr.write(`${error.stack}\n${causeChain(error).join(": ")}\n`);
  process.exit(1);
});

await (roleName === "udp" ? run(startRelay) : run(startHolder));
