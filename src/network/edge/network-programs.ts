/** The programs of one network on this node: starts, updates and ends them so that they match a list. */
import { hash } from "node:crypto";
import { existsSync, readdirSync, readFileSync, rmSync, statSync } from "node:fs";
import { join } from "node:path";
import type { Clock } from "#base/clock.ts";
import type { Tasks } from "#base/tasks.ts";
import { type OwnPorts, requireNotReserved } from "#model/cluster/own-ports.ts";
import { replaceVolatileFileSync } from "#process/durable-file.ts";
import { findTool, type FindToolOptions } from "#process/find-tool.ts";
import type { JailRules } from "#process/jail/jail.ts";
import type { UserIds } from "#process/jail/user-ids.ts";
import type { Logger } from "#telemetry/port.ts";
import type { EgressGuard } from "../egress/egress-guard.ts";
import { createNetworkTools } from "../host/network-tools.ts";
import { type Journal, openJournal } from "../programs/journal.ts";
import {
  type KeptProgram,
  keepProgram,
  makeProgramDirectory,
  removeProgram,
  type StartProcess,
} from "../programs/kept-program.ts";
import { JOURNAL_NAME } from "../programs/role.ts";
import { planProgramRules, startRole } from "../programs/start-role.ts";
import type { FloatingEntry } from "../publish/floating-address.ts";
import { type HostListener, listenOnHost } from "../publish/host-listener.ts";
import type { ProxyEntry } from "../publish/proxy.ts";

export type ProgramSpec =
  | {
      readonly role: "proxy";
      readonly serviceId: string;
      readonly serviceName: string;
      readonly listener: HostListener;
    }
  | { readonly role: "floating"; readonly serviceId: string; readonly serviceName: string; readonly address: string };

export interface Program {
  readonly spec: ProgramSpec;
  readonly dir: string;
  readonly journal: Journal<ProxyEntry | FloatingEntry>;
  /** Undefined until its journal is written. */
  kept: KeptProgram | undefined;
}

export interface NetworkPrograms {
  /** Includes those that an earlier daemon has left. */
  list(): readonly Program[];
  /** Returns the program, which starts with the next `commit`. */
  want(spec: ProgramSpec): Program;
  /** The others end with the next `commit`. */
  keepOnly(wanted: readonly Program[]): void;
  /** Calls must not overlap. @throws errors of the file system; call it again */
  commit(): Promise<void>;
  /** The programs go on. */
  release(): Promise<void>;
}

export interface ProgramHost {
  readonly tools: FindToolOptions;
  readonly runDir: string;
  /** Tests use another folder than /etc. */
  readonly etcDir?: string;
  readonly users: UserIds;
  /** Undefined: guests may connect anywhere. */
  readonly egressGuard: EgressGuard | undefined;
  /** No service gets them. */
  readonly ownPorts: readonly OwnPorts[];
  /** Changes with every upgrade. */
  readonly codeVersion: string;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly tasks: Tasks;
  onRestart(role: ProgramSpec["role"]): void;
}

const SPEC_NAME = "spec";

export function shortDigest(text: string): string {
  return hash("sha256", text).slice(0, 12);
}

/** Ends all programs in the directory of a network, and deletes it. Idempotent. */
export async function removeNetworkPrograms(networkDir: string): Promise<void> {
  await Promise.all(programDirsOf(networkDir).map(removeProgram));
  rmSync(networkDir, { recursive: true, force: true });
}

function programDirsOf(networkDir: string): string[] {
  return existsSync(networkDir) ? readdirSync(networkDir).map((name) => join(networkDir, name)) : [];
}

/** Starts each kind of program in its jail, and removes what it leaves behind. */
function createLauncher(networkDir: string, namespacePath: string, host: ProgramHost) {
  const { tools } = host;
  const toolsIn = createNetworkTools(tools, networkDir);
  const namespaceInode = statSync(namespacePath).ino;

  async function launch({ spec, dir }: Program, start: StartProcess): Promise<void> {
    const rules = planProgramRules(host.users.userOf(dir), dir);
    const startWith = (more: Omit<JailRules, "user" | "folder">, ...descriptors: readonly number[]): Promise<void> =>
      startRole({ role: spec.role, rules: { ...rules, ...more }, tools, descriptors }, start);
    const inNetwork = { network: { namespacePath } };
    switch (spec.role) {
      case "proxy":
        requireNotReserved(host.ownPorts, [{ ...spec.listener, hostPort: spec.listener.port }]);
        return listenOnHost(spec.listener, toolsIn(undefined), (descriptor) => startWith(inNetwork, descriptor));
      case "floating": {
        const starts = ["ip", "arping"].map((name) => findTool(name, tools));
        // It asks the service's proxy.
        return startWith({ network: "host", capabilities: ["net_admin", "net_raw"], starts, reads: [networkDir] });
      }
    }
  }

  function keep(program: Program): KeptProgram {
    const { spec, dir } = program;
    return keepProgram({
      ...host,
      dir,
      title: titleOf(spec),
      version: `${namespaceInode} ${host.codeVersion}`,
      answers: true,
      launch: (start) => launch(program, start),
      onRestart: () => host.onRestart(spec.role),
    });
  }

  async function remove(program: Program): Promise<void> {
    await program.kept?.release();
    await removeProgram(program.dir);
  }

  return { keep, remove };
}

export function openNetworkPrograms(networkDir: string, namespacePath: string, host: ProgramHost): NetworkPrograms {
  const launcher = createLauncher(networkDir, namespacePath, host);
  const programs = new Map<string, Program>();
  const unwanted = new Set<Program>();

  function want(spec: ProgramSpec): Program {
    const dir = join(networkDir, `${spec.role}-${shortDigest(JSON.stringify(spec))}`);
    const program = programs.get(dir) ?? { spec, dir, journal: openJournal(join(dir, JOURNAL_NAME)), kept: undefined };
    programs.set(dir, program);
    unwanted.delete(program);
    return program;
  }

  async function remove(program: Program): Promise<void> {
    unwanted.delete(program);
    programs.delete(program.dir);
    await launcher.remove(program);
  }

  const strayDirs = programDirsOf(networkDir).filter((dir) => {
    const path = join(dir, SPEC_NAME);
    const isComplete = existsSync(path) && existsSync(join(dir, JOURNAL_NAME));
    return !isComplete || want(JSON.parse(readFileSync(path, "utf8")) as ProgramSpec).dir !== dir;
  });

  return {
    list: () => [...programs.values()],
    want,
    keepOnly(wanted) {
      for (const program of programs.values()) if (!wanted.includes(program)) unwanted.add(program);
    },
    async commit() {
      // Removal comes first, because a new program may need the port of an old one.
      await Promise.all([...[...unwanted].map(remove), ...strayDirs.splice(0).map(removeProgram)]);
      for (const program of programs.values()) {
        const { spec, dir, journal, kept } = program;
        if (kept === undefined) {
          makeProgramDirectory(dir, host.users.userOf(dir).gid);
          replaceVolatileFileSync(join(dir, SPEC_NAME), JSON.stringify(spec));
        }
        if (journal.flush()) host.tasks.run({ name: "network_programs" }, async () => kept?.readStatus());
        program.kept ??= launcher.keep(program);
      }
    },
    async release() {
      await Promise.all([...programs.values()].map(async ({ kept }) => kept?.release()));
    },
  };
}

function titleOf(spec: ProgramSpec): string {
  return `the ${spec.role === "proxy" ? "proxy" : "holder of the floating address"} of service ${spec.serviceName}`;
}
