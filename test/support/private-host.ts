/**
 * A host in its own network namespace, with a neighbour that represents the rest of the
 * world. Needs root. The namespace belongs to a process, in which a test runs its own file again.
 *
 *   loopback, 198.51.100.7 ─ host 203.0.113.1 ═══ 203.0.113.2 outside ─ 169.254.169.254 (metadata), 192.168.77.2 to .4
 */
import { spawn } from "node:child_process";
import { once } from "node:events";
import { connect, createServer, type Server } from "node:net";
import { findTool } from "#process/find-tool.ts";
import { runCommandOrThrow } from "#process/tool-failure.ts";
import { type ChildHandle, spawnProcess } from "#process/spawn.ts";
import { OTHER_NODE, testTools } from "./qemu-scene.ts";

export const addresses = {
  loopback: "127.0.0.1",
  host: "203.0.113.1",
  otherOfHost: "198.51.100.7",
  metadata: "169.254.169.254",
  outside: "203.0.113.2",
  lan: "192.168.77.2",
  otherNode: OTHER_NODE,
  floating: "192.168.77.4",
} as const;
/** These machines outside have addresses in the range of the user network. */
export const neighbors = { neighbor: "10.0.2.40", otherNeighbor: "10.0.2.41" } as const;
export const ANSWER_PORT = 8000;

const INSIDE = "--in-private-host";
export const isInPrivateHost = process.argv.includes(INSIDE);

/** Runs the file there and parses its output. */
export async function runInPrivateHost<T>(file: string): Promise<T> {
  const command = findTool("unshare", testTools);
  const args = ["--net", "--", process.execPath, file, INSIDE];
  const child = spawn(command, args, { stdio: ["ignore", "pipe", "inherit"] });
  const output = (await Array.fromAsync(child.stdout)).join("");
  if (child.exitCode === null) await once(child, "exit");
  if (child.exitCode !== 0) throw new Error(`${file} ended with ${child.exitCode}: ${output}`);
  return JSON.parse(output) as T;
}

export interface PrivateHost extends AsyncDisposable {
  /**
   * Whether a TCP connection is accepted. The host, "outside" and the metadata service all have listeners.
   * @throws Error if it is neither accepted nor refused
   */
  isReachable(address: string, port?: number): Promise<boolean>;
  /** Listens on the host as the current user. */
  listen(port: number, address: string): Promise<void>;
}

/** For the file that `runInPrivateHost` runs. */
export async function createPrivateHost(): Promise<PrivateHost> {
  const servers: Server[] = [];
  const outside = await startOutside();
  const ip = (lines: readonly string[], ...prefix: readonly string[]): Promise<string> => {
    const [command, ...args] = [...prefix, findTool("ip", testTools), "-batch", "-"];
    return runCommandOrThrow({ command, args, input: `${lines.join("\n")}\n`, timeoutMs: 10_000 });
  };
  await ip([
    "link set lo up",
    `address add ${addresses.otherOfHost}/32 dev lo`,
    "link add host type veth peer name outside",
    `link set outside netns ${outside.pid}`,
    `address add ${addresses.host}/24 dev host`,
    "link set host up",
  ]);
  await ip(
    [
      "link set lo up",
      ...(["metadata", "lan", "otherNode", "floating"] as const).map(
        (name) => `address add ${addresses[name]}/32 dev lo`,
      ),
      ...Object.values(neighbors).map((address) => `address add ${address}/32 dev lo`),
      `address add ${addresses.outside}/24 dev outside`,
      "link set outside up",
    ],
    findTool("nsenter", testTools),
    `--net=/proc/${outside.pid}/ns/net`,
  );
  await ip([`route add default via ${addresses.outside}`]);

  async function listen(port: number, address: string): Promise<void> {
    const server = createServer((socket) => socket.on("error", () => undefined).end("the host's secret\n"));
    servers.push(server);
    server.listen(port, address);
    await once(server, "listening");
  }

  await listen(ANSWER_PORT, "0.0.0.0");
  return {
    listen,
    isReachable: (address, port = ANSWER_PORT) =>
      new Promise((resolve, reject) => {
        const socket = connect({ port, host: address, timeout: 30_000 });
        const finish = (reachable: boolean): void => {
          socket.destroy();
          resolve(reachable);
        };
        socket.once("connect", () => finish(true));
        socket.once("error", () => finish(false));
        socket.once("timeout", () => {
          socket.destroy();
          reject(new Error(`nothing answers for ${address}:${port}`));
        });
      }),
    async [Symbol.asyncDispose]() {
      for (const server of servers) server.close();
      outside.kill("SIGKILL");
      await outside.ended;
    },
  };
}

/** A process in another namespace, with a listener on all addresses that it will get. */
async function startOutside(): Promise<ChildHandle> {
  const program = `require("node:net").createServer((socket) => socket.on("error", () => {}).end("from outside\\n"))
    .listen(${ANSWER_PORT}, "0.0.0.0", () => console.log("listening"))`;
  const child = await spawnProcess({
    command: findTool("unshare", testTools),
    args: ["--net", "--", process.execPath, "--eval", program],
    stdout: "pipe",
    parentDeathSignal: "KILL",
  });
  if (child.stdout !== undefined) await once(child.stdout, "data");
  return child;
}
