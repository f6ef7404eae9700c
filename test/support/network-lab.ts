/**
 * Network namespaces that stand in for machines and guests. Nothing in them can reach this machine's network. Needs root.
 *
 *   machine 192.0.2.1 ─┐
 *   machine 192.0.2.2 ─┴─ bridge        guest ── veth ── the namespace of a private network
 */
import assert from "node:assert/strict";
import { once } from "node:events";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { findCacheDir } from "#config/paths.ts";
import { NETWORK_MTU } from "#model/network/mtu.ts";
import { gatewayOf } from "#model/address-range.ts";
import { guestMacAddress, tapNameOf } from "#network/guest-interface.ts";
import { findTool, toolEnvironment } from "#process/find-tool.ts";
import { spawnProcess } from "#process/spawn.ts";
import { runCommandOrThrow } from "#process/tool-failure.ts";
import type { LabActions } from "./lab-program.ts";

export const labTools = { path: process.env["PATH"] ?? "", cacheDir: findCacheDir(process.env) };

export interface LabNamespace extends AsyncDisposable {
  readonly path: string;
  readonly pid: number;
  /** Runs an action of lab-program.ts in it. */
  call<Action extends keyof LabActions>(
    action: Action,
    request: Parameters<LabActions[Action]>[0],
  ): Promise<Awaited<ReturnType<LabActions[Action]>>>;
}

export interface NetworkLab extends AsyncDisposable {
  /** Its interface `lan` has the address 192.0.2.NUMBER. */
  addMachine(number: number): Promise<LabNamespace & { readonly address: string }>;
  /** It has only loopback. */
  addNamespace(): Promise<LabNamespace>;
  /** Starts one more program in a namespace that exists. */
  enter(path: string): Promise<LabNamespace>;
  /** Has the bridge, whose interface to each machine is `machineNUMBER`. */
  readonly switchPath: string;
}

/** Runs a tool in a namespace, and returns its output. */
export async function runIn(path: string, [tool = "", ...args]: readonly string[], input?: string): Promise<string> {
  const program = findTool(tool, labTools);
  return runCommandOrThrow({
    command: findTool("nsenter", labTools),
    args: [`--net=${path}`, program, ...args],
    environment: toolEnvironment(program, labTools),
    input,
    maximumOutputBytes: 2 ** 26,
    timeoutMs: 60_000,
  });
}

export async function ipIn(path: string, ...lines: readonly string[]): Promise<string> {
  return runIn(path, ["ip", "-batch", "-"], `${lines.join("\n")}\n`);
}

export async function createNetworkLab(): Promise<NetworkLab> {
  const all = new AsyncDisposableStack();
  const addNamespace = async (): Promise<LabNamespace> => all.use(await startProgram("unshare", "--net"));
  const { path: switchPath } = await addNamespace();
  await ipIn(switchPath, "link add lan up type bridge");
  return {
    switchPath,
    addNamespace,
    enter: async (path) => all.use(await startProgram("nsenter", `--net=${path}`)),
    async addMachine(number) {
      const machine = await addNamespace();
      const address = `192.0.2.${number}`;
      await ipIn(switchPath, `link add machine${number} master lan up type veth peer name lan netns ${machine.path}`);
      await ipIn(machine.path, `address add ${address}/24 dev lan`, "link set lan up");
      return { ...machine, address };
    },
    [Symbol.asyncDispose]: () => all.disposeAsync(),
  };
}

export interface LabVm {
  readonly id: string;
  readonly address: string;
  readonly range: string;
  readonly mtuBytes?: number;
}

/** Gives the guest the interface `eth0`, whose other end takes the place of its tap interface. That end is down. */
export async function plugGuest(guest: LabNamespace, vm: LabVm, routerPath: string): Promise<void> {
  const { id, address, range, mtuBytes = NETWORK_MTU.default } = vm;
  const settings = `address ${guestMacAddress(id)} mtu ${mtuBytes}`;
  await ipIn(
    guest.path,
    `link add eth0 ${settings} up type veth peer name ${tapNameOf(id)} netns ${routerPath}`,
    `address add ${address}/${range.split("/")[1]} dev eth0`,
    `route add default via ${gatewayOf(range)}`,
  );
}

async function startProgram(tool: string, option: string): Promise<LabNamespace> {
  const child = await spawnProcess({
    command: findTool(tool, labTools),
    args: [option, "--", process.execPath, join(import.meta.dirname, "lab-program.ts")],
    stdin: "pipe",
    stdout: "pipe",
    parentDeathSignal: "KILL",
  });
  assert.ok(child.stdout !== undefined);
  const lines = createInterface({ input: child.stdout });
  const failed = child.exited.then(() => assert.fail(`the program of a namespace ended: ${child.stderrTail()}`));
  failed.catch(() => undefined);
  await Promise.race([once(lines, "line"), failed]);
  const waiting = new Map<number, (result: never) => void>();
  lines.on("line", (line) => {
    const { id, result } = JSON.parse(line) as { id: number; result: never };
    waiting.get(id)?.(result);
  });
  const path = `/proc/${child.pid}/ns/net`;
  await ipIn(path, "link set lo up");
  return {
    path,
    pid: child.pid,
    call(action, request) {
      const id = waiting.size;
      child.stdin?.write(`${JSON.stringify({ id, action, request })}\n`);
      return Promise.race([new Promise<never>((resolve) => waiting.set(id, resolve)), failed]);
    },
    async [Symbol.asyncDispose]() {
      child.kill("SIGKILL");
      await child.ended;
    },
  };
}
