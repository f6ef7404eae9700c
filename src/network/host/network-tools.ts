/** Runs the programs that configure the kernel's networking. */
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
  /** Runs a script with this process's Node.js. */
  runNode(script: string, input: string): Promise<string>;
  /** Stops at the first command that fails. */
  ip(lines: readonly string[]): Promise<void>;
  bridge(lines: readonly string[]): Promise<void>;
  /** One transaction. */
  nft(lines: readonly string[]): Promise<void>;
  /**
   * Runs a program whose last argument is the file with these lines. It cannot open our stdin, which is a socket, so it
   * gets a pipe. A real file would put keys on a disk, and AppArmor lets `wg` open none outside /etc/wireguard.
   */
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

export function createNetworkTools(search: FindToolOptions): ToolsIn {
  const slots = createSlots(MAXIMUM_PROCESSES);
  const never = new AbortController().signal;
  return (namespacePath, whileValid = (work) => work()) => {
    /** @param words the command line that starts `program` */
    function start(program: string, words: readonly string[], input?: string): Promise<string> {
      const enter = namespacePath === undefined ? [] : [findTool("nsenter", search), `--net=${namespacePath}`, "--"];
      const [command = program, ...args] = [...enter, ...words];
      const limits = { timeoutMs: TIMEOUT_MS, maximumOutputBytes: MAXIMUM_OUTPUT_BYTES };
      const environment = toolEnvironment(program, search);
      return whileValid(() =>
        slots.run(never, () => runCommandOrThrow({ command, args, environment, input, ...limits })),
      );
    }
    async function run(tool: string, args: readonly string[], input?: string): Promise<string> {
      const program = findTool(tool, search);
      return start(program, [program, ...args], input);
    }
    const batch = (tool: string, option: string) => async (lines: readonly string[]) => {
      if (lines.length > 0) await run(tool, [option, "-"], `${lines.join("\n")}\n`);
    };
    return {
      run,
      runNode: (script, input) => start(process.execPath, [process.execPath, "--eval", script], input),
      ip: batch("ip", "-batch"),
      bridge: batch("bridge", "-batch"),
      nft: batch("nft", "-f"),
      async load(tool, args, lines) {
        if (lines.length === 0) return;
        const [cat, program] = [findTool("cat", search), findTool(tool, search)];
        await start(
          program,
          ["/bin/sh", "-c", '"$0" | "$@"', cat, program, ...args, "/dev/stdin"],
          `${lines.join("\n")}\n`,
        );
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

/** @param type the kind of device, such as "wireguard" */
export async function hasLink(tools: NetworkTools, name: string, type?: string): Promise<boolean> {
  return (await tools.run("ip", ["-brief", "link", "show", ...(type === undefined ? [] : ["type", type])])).includes(
    name,
  );
}

export const refuseOutputOf = (tool: string) => (problem: string) =>
  new BlixardError("TOOL_FAILED", `cannot read the output of ${tool}: ${problem}`);
