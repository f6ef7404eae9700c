/** The guest's agent as a process on this machine, over a socket pair. It has no privileges, so it can harm nothing. */
import { spawn } from "node:child_process";
import { once } from "node:events";
import { chmod, mkdtemp, realpath, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import type { Duplex } from "node:stream";
import { SecretMask } from "#model/secret/secret-mask.ts";
import { AgentLink, type AgentLinkOptions } from "#runtime/qemu/guest/agent-link.ts";
import { anInstanceNote } from "./instance-note.ts";
import { AgentPort, type AgentSession } from "#runtime/qemu/channel/agent-port.ts";
import { agentProgram } from "#runtime/qemu/seed/agent-program.ts";
import { createSystemClock } from "#telemetry/system-clock.ts";
import { strictTasks } from "./strict-tasks.ts";

const NOBODY = 65_534;

export interface NativeAgent extends AsyncDisposable {
  /** Its state, and where its commands begin. */
  readonly directory: string;
  readonly pid: number | undefined;
  readonly stream: Duplex;
  readonly hasEnded: boolean;
}

export interface NativeAgentOptions {
  /** The shell script for its hooks. */
  readonly hooks?: string;
  readonly settings?: readonly string[];
  /** Default: the one that guests get. */
  readonly program?: Buffer;
}

export async function startNativeAgent(options: NativeAgentOptions = {}): Promise<NativeAgent> {
  const { hooks = "", settings = [], program = Buffer.from(agentProgram, "base64") } = options;
  const directory = await realpath(await mkdtemp(join(tmpdir(), "blixard-agent-")));
  await chmod(directory, 0o777);
  const isRoot = process.getuid?.() === 0;
  await writeFile(join(directory, "agent"), program, { mode: 0o755 });
  await writeFile(join(directory, "hooks"), hooks);
  await writeFile(join(directory, "defaults"), `${isRoot ? NOBODY : process.getuid?.()}\0${directory}\0FROM=image\0`);
  // Node.js only writes to the standard input of a child. Further descriptors work in both directions.
  const command = ["./agent", "serve", "port=-", `state=${directory}`, ...settings];
  const child = spawn("sh", ["-c", 'exec "$@" <&3 3<&-', "sh", ...command], {
    cwd: directory,
    stdio: ["ignore", "ignore", "inherit", "pipe"],
    ...(isRoot ? { uid: NOBODY, gid: NOBODY } : {}),
  });
  const exited = once(child, "exit");
  const stream = child.stdio[3] as Duplex;
  return {
    directory,
    pid: child.pid,
    stream,
    get hasEnded() {
      return child.exitCode !== null || child.signalCode !== null;
    },
    async [Symbol.asyncDispose]() {
      // It then kills its commands, and ends.
      stream.destroy();
      await exited;
      await rm(directory, { recursive: true, force: true });
    },
  };
}

/** Begins a session with any agent. */
export async function greetAgent(stream: Duplex): Promise<{ readonly session: AgentSession }> {
  const { promise, resolve: onSession } = Promise.withResolvers<AgentSession>();
  const ignored = { isBusy: () => false, onFault() {} };
  new AgentPort({ stream, clock: createSystemClock(), onSession, ...ignored }).greet("");
  return { session: await promise };
}

export interface TestLink {
  readonly link: AgentLink;
  /** What the link has reported: "ready", "ssh", a fault or a warning. */
  readonly reports: readonly string[];
}

/** The node's end, for a ready guest unless the options say otherwise. */
export function linkTo(stream: Duplex, options: Partial<AgentLinkOptions> = {}): TestLink {
  const reports: string[] = [];
  const link = new AgentLink({
    vmId: "vm",
    note: anInstanceNote({ expectsAgent: true }),
    secretMask: new SecretMask(options.secrets),
    ageSeconds: () => 1e9,
    clock: createSystemClock(),
    tasks: strictTasks(),
    readiness: { isReady: true },
    beginTimeMs: () => 0,
    isHalted: () => false,
    onReport: () => reports.push("ready"),
    onSecrets: () => {},
    onSsh: () => reports.push("ssh"),
    onRenewalFailed: () => reports.push("renewal failed"),
    onFault: (fault) => reports.push(fault),
    onNotice: () => undefined,
    onCheckFailure: () => undefined,
    onWarning: (message) => reports.push(message),
    warn: () => undefined,
    ...options,
  });
  link.connect(stream);
  link.greet();
  return { link, reports };
}
