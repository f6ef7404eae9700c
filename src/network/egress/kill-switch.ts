/**
 * Keeps the process that owns the kill switch: a table that drops the packets of guests while the guard's rules are missing.
 * `nft flush ruleset` leaves a table alone that belongs to a process, so the switch needs no daemon.
 *
 * The guard's own table cannot have an owner. It would vanish with that process, and only that process could change it.
 * With both tables, guests stay limited if either one is gone.
 */
import { hash } from "node:crypto";
import { closeSync, constants, openSync, writeSync } from "node:fs";
import { join } from "node:path";
import { BlixardError } from "#base/errors.ts";
import { unlessAborted } from "#base/waiting.ts";
import { findTool, toolEnvironment } from "#process/find-tool.ts";
import { readNetworkNamespace } from "#process/identity.ts";
import { jailProgram, type JailRules } from "#process/jail/jail.ts";
import { openUserIds } from "#process/jail/user-ids.ts";
import { type KeptProgram, keepProgram, type Launch, type StartProcess } from "#process/keeper/kept-program.ts";
import { makeProgramDirectory, planProgramRules, removeProgram } from "#process/keeper/program-directory.ts";
import { makeNamedPipe } from "#process/make-pipe.ts";
import type { ProgramHost } from "../program-host.ts";
import { planKillSwitch } from "./plan-egress-rules.ts";

export interface KillSwitch {
  /** Starts the process, or takes it over. Write the guard's rules first. Idempotent. @throws errors of the file system */
  start(): void;
  /** Call `start` first. @throws BlixardError EGRESS_UNPROTECTED; the reason of `signal` */
  waitUntilReady(signal: AbortSignal): Promise<void>;
  /** The process goes on. */
  release(): Promise<void>;
}

/** A kept process has no stdin. The folder shows in `ps` to which node it belongs. */
const READ_COMMANDS = 'exec "$0" --interactive --includepath "$1" <&3';

const programDirOf = (runDir: string): string => join(runDir, "kill-switch", "program");

/** Ends the process, also that of an earlier daemon. Nobody may keep it. Idempotent. @throws BlixardError TOOL_FAILED */
export function removeKillSwitch(runDir: string): Promise<void> {
  return removeProgram(programDirOf(runDir), 0);
}

/** @param suffix part of the name of this node's table */
export function keepKillSwitch(host: ProgramHost, suffix: string): KillSwitch {
  const { runDir, tools } = host;
  const dir = programDirOf(runDir);
  const commands = planKillSwitch(suffix);
  let kept: KeptProgram | undefined;

  function keep(): KeptProgram {
    const user = openUserIds("networkPrograms", join(runDir, "kill-switch", "users")).userOf(dir);
    makeProgramDirectory(dir, user.gid);
    const rules: JailRules = {
      ...planProgramRules(user, dir),
      network: "host",
      capabilities: ["net_admin"],
      usesNftables: true,
    };
    return keepProgram({
      ...host,
      dir,
      title: "the kill switch for egress",
      version: hash("sha256", `${readNetworkNamespace()} ${commands}`),
      stopGraceMs: 0,
      launch: (start, process) => launch(start, process, rules),
    });
  }

  async function launch(start: StartProcess, process: Launch, rules: JailRules): Promise<void> {
    const nft = findTool("nft", tools);
    const path = join(process.dir, "commands");
    await makeNamedPipe(path);
    // nft has both ends of this pipe, so it waits for ever after the last command.
    const input = openSync(path, constants.O_RDWR);
    try {
      writeSync(input, commands);
      await start({
        ...jailProgram(findTool("sh", tools), { ...rules, starts: [nft] }, tools),
        args: ["-c", READ_COMMANDS, nft, process.dir],
        environment: toolEnvironment(nft, tools),
        extra: [input],
      });
    } finally {
      closeSync(input);
    }
  }

  return {
    start() {
      kept ??= keep();
    },
    async waitUntilReady(signal) {
      if (kept !== undefined && (await unlessAborted(kept.settled(), signal))) return;
      throw new BlixardError("EGRESS_UNPROTECTED", kept?.problem() ?? "the kill switch for egress does not run", {
        hint: "Check that the host has Linux 5.13 and nftables 1.0 or newer.",
      });
    },
    release: async () => kept?.release(),
  };
}
