/** Runs the programs that configure the kernel's networking. */
import { randomUUID } from "node:crypto";
import { rm, writeFile } from "node:fs/promises";
import { join } from "node:path";
import type { Clock } from "#base/clock.ts";
import { BlixardError } from "#base/errors.ts";
import { createSlots } from "#base/slots.ts";
import { findTool, type FindToolOptions, toolEnvironment } from "#process/find-tool.ts";
import { runCommandOrThrow } from "#process/tool-failure.ts";
import type { Telemetry } from "#telemetry/port.ts";

/** Each method throws BlixardError TOOL_MISSING or TOOL_FAILED. Without lines, it starts no program. */
export interface NetworkTools {
  /** Returns the program's output. */
  run(tool: string, args: readonly string[], input?: string): Promise<string>;
  /** Stops at the first command that fails. */
  ip(lines: readonly string[]): Promise<void>;
  bridge(lines: readonly string[]): Promise<void>;
  /** One transaction. */
  nft(lines: readonly string[]): Promise<void>;
  /** Runs a program that cannot read our stdin, which is a socket. The path of a file is their last argument. */
  load(tool: string, args: readonly string[], lines: readonly string[]): Promise<void>;
}

/**
 * @param namespacePath undefined: the namespace of this process
 * @param whileValid runs each program, and keeps the path valid meanwhile
 */
export type ToolsIn = (
  namespacePath: string | undefined,
  whileValid?: (run: () => Promise<string>) => Promise<string>,
) => NetworkTools;

/** All parts of the data plane need these from their node. */
export interface NetworkHost extends Pick<Telemetry, "logger" | "tasks"> {
  /** It has the records of namespaces and networks. */
  readonly directory: string;
  readonly tools: FindToolOptions;
  readonly toolsIn: ToolsIn;
  readonly clock: Clock;
}

const TIMEOUT_MS = 30_000;
const MAXIMUM_OUTPUT_BYTES = 128 * 2 ** 20;
/** After a start, all networks have work at once. */
const MAXIMUM_PROCESSES = 8;

/** @param directory for temporary files */
export function createNetworkTools(search: FindToolOptions, directory: string): ToolsIn {
  const slots = createSlots(MAXIMUM_PROCESSES);
  const never = new AbortController().signal;
  return (namespacePath, whileValid = (work) => work()) => {
    async function run(tool: string, toolArgs: readonly string[], input?: string): Promise<string> {
      const program = findTool(tool, search);
      const enter = namespacePath === undefined ? [] : [findTool("nsenter", search), `--net=${namespacePath}`, "--"];
      const [command = program, ...args] = [...enter, program, ...toolArgs];
      const limits = { timeoutMs: TIMEOUT_MS, maximumOutputBytes: MAXIMUM_OUTPUT_BYTES };
      const environment = toolEnvironment(program, search);
      return whileValid(() =>
        slots.run(never, () => runCommandOrThrow({ command, args, environment, input, ...limits })),
      );
    }
    const batch = (tool: string, option: string) => async (lines: readonly string[]) => {
      if (lines.length > 0) await run(tool, [option, "-"], `${lines.join("\n")}\n`);
    };
    return {
      run,
      ip: batch("ip", "-batch"),
      bridge: batch("bridge", "-batch"),
      nft: batch("nft", "-f"),
      async load(tool, args, lines) {
        if (lines.length === 0) return;
        const path = join(directory, `${randomUUID()}.input`);
        try {
          await writeFile(path, `${lines.join("\n")}\n`, { mode: 0o600 });
          await run(tool, [...args, path]);
        } finally {
          await rm(path, { force: true });
        }
      },
    };
  };
}

/** Also switches IPv6 off. @param settings the keys are paths below /proc/sys/net */
export async function applySettings(
  tools: NetworkTools,
  settings: Readonly<Record<string, number | string>>,
): Promise<void> {
  const lines = Object.entries(settings).map(([name, value]) => `echo ${value} > ${name}`);
  const withoutIpv6 = "if [ -d ipv6 ]; then echo 1 > ipv6/conf/all/disable_ipv6; fi";
  await tools.run("sh", ["-ec", ["cd /proc/sys/net", withoutIpv6, ...lines].join("\n")]);
}

export const refuseOutputOf = (tool: string) => (problem: string) =>
  new BlixardError("TOOL_FAILED", `cannot read the output of ${tool}: ${problem}`);
