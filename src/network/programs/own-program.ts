/**
 * The daemon's side of `edge/main.ts`. The program's settings are in a file, so it needs neither the daemon nor the
 * store. A new process starts beside the old one, and takes over its work.
 */
import { hash } from "node:crypto";
import { readFileSync, renameSync, rmSync, symlinkSync } from "node:fs";
import { basename, join } from "node:path";
import * as z from "zod/mini";
import { withDeadline } from "#base/waiting.ts";
import { networkProgramRestarts } from "#gen/telemetry/metrics.ts";
import { listenAtPath } from "#process/child-listener.ts";
import { replaceVolatileFileSync } from "#process/durable-file.ts";
import { jailProgram, type JailRules } from "#process/jail/jail.ts";
import { filesOfEntry } from "#process/jail/program-files.ts";
import type { UserIds } from "#process/jail/user-ids.ts";
import { keepProgram, type KeptProgram, type ProgramVersion } from "#process/keeper/kept-program.ts";
import {
  findServing,
  makeProgramDirectory,
  planProgramRules,
  removeProgram,
} from "#process/keeper/program-directory.ts";
import { NODE_FLAGS } from "#process/node-flags.ts";
import { readOrEmptySync } from "#process/read-file.ts";
import type { SpawnOptions } from "#process/spawn.ts";
import type { ProgramHost } from "../program-host.ts";
import { askProgram, SERVING_NAME, SETTINGS_NAME, SOCKET_NAME } from "./questions.ts";

type RoleName = "floating" | "udp";

export interface OwnProgramHost extends ProgramHost {
  readonly users: UserIds;
  /** Changes with every upgrade. */
  readonly codeVersion: string;
}

type StartRole = (
  rules: Omit<JailRules, "user" | "folder">,
  more?: Pick<SpawnOptions, "onChannel">,
) => Promise<unknown>;

export interface OwnProgram<Settings> {
  /** The last ones, which an earlier daemon may have written. */
  readSettings(): Settings | undefined;
  /** @throws errors of the file system */
  writeSettings(settings: Settings): void;
  /** Starts the program, or replaces it if the version or the code differs. Write its settings first. */
  run(version: string, launch: (start: StartRole) => Promise<unknown>): KeptProgram;
  problem(): string | undefined;
  /** Undefined: it does not answer. */
  readStatus<Schema extends z.ZodMiniType>(schema: Schema): Promise<z.output<Schema> | undefined>;
  /** Idempotent. It can be run again afterwards. */
  remove(): Promise<void>;
  /** The program goes on. */
  release(): Promise<void>;
}

/** In a bundle, it is beside the entry point. */
const ENTRY_PATH = join(
  import.meta.dirname,
  import.meta.filename.endsWith(".ts") ? "../edge/main.ts" : "../network-program.js",
);
const OVERLAP = { finishSignal: "SIGTERM", finishTimeoutMs: 5_000, maximumFinishing: 2 } as const;
const STATUS_TIMEOUT_MS = 5_000;

export function readCodeVersion(): string {
  return hash("sha256", `${process.version} ${readFileSync(ENTRY_PATH, "utf8")}`).slice(0, 12);
}

export function ownProgramDirOf(runDir: string, role: RoleName): string {
  return join(runDir, "programs", role);
}

export function openOwnProgram<Settings>(role: RoleName, title: string, host: OwnProgramHost): OwnProgram<Settings> {
  const dir = ownProgramDirOf(host.runDir, role);
  const settingsPath = join(dir, SETTINGS_NAME);
  const servingPath = join(dir, SERVING_NAME);
  let written = readOrEmptySync(settingsPath);
  let kept: KeptProgram | undefined;

  function linkServing(): void {
    const serving = findServing(dir);
    if (serving === undefined) return;
    rmSync(`${servingPath}.new`, { force: true });
    symlinkSync(basename(serving.dir), `${servingPath}.new`);
    renameSync(`${servingPath}.new`, servingPath);
  }

  function keep(first: ProgramVersion): KeptProgram {
    const restarts = host.metrics.bind(networkProgramRestarts, { "blixard.network.program": role });
    linkServing();
    return keepProgram({
      ...host,
      ...first,
      dir,
      title,
      overlap: OVERLAP,
      probe: (process, signal) => askProgram(process.dir, "ping", z.null(), signal),
      onRestart: () => restarts.add(1),
      onChange: linkServing,
    });
  }

  function starterOf(...[start, launch]: Parameters<ProgramVersion["launch"]>): StartRole {
    return (own, more) => {
      const reads = [...filesOfEntry(ENTRY_PATH), ...(own.reads ?? [])];
      const rules = { ...planProgramRules(host.users.userOf(dir), dir), ...own, reads };
      const program = jailProgram(process.execPath, rules, host.tools);
      const args = [...NODE_FLAGS.resident, ENTRY_PATH, role, dir];
      const startWith = (questions: number) => start({ ...program, ...more, args, extra: [questions] });
      // Only the daemon and these programs can reach the folder.
      return listenAtPath(join(launch.dir, SOCKET_NAME), startWith, { mode: 0o666 });
    };
  }

  return {
    readSettings: () => (written === "" ? undefined : (JSON.parse(written) as Settings)),
    writeSettings(settings) {
      const text = JSON.stringify(settings);
      if (text === written) return;
      if (kept === undefined) makeProgramDirectory(dir, host.users.userOf(dir).gid);
      replaceVolatileFileSync(settingsPath, text, 0o644);
      written = text;
      kept?.signal("SIGHUP");
    },
    run(version, launch) {
      const next: ProgramVersion = {
        version: `${host.codeVersion} ${version}`,
        launch: (...given) => launch(starterOf(...given)),
      };
      kept?.update(next);
      return (kept ??= keep(next));
    },
    problem: () => kept?.problem(),
    async readStatus(schema) {
      if (kept === undefined) return undefined;
      const ask = (signal: AbortSignal) => askProgram(servingPath, "status", schema, signal);
      return withDeadline(host.clock, STATUS_TIMEOUT_MS, undefined, ask).catch(() => undefined);
    },
    async remove() {
      await kept?.release();
      kept = undefined;
      written = "";
      // Without its settings, a program cleans up instead of leaving its work to a successor.
      rmSync(settingsPath, { force: true });
      await removeProgram(dir);
    },
    release: async () => kept?.release(),
  };
}
