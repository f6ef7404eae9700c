/**
 * The guest's agent as process 1 on this machine, where it carries out a real plan. It has namespaces of its own, also for
 * users and the network, so it needs no privileges and can harm nothing. It has no control groups and no disks.
 */
import { spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtemp, rm, symlink, writeFile } from "node:fs/promises";
import { connect, createServer, type Socket } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { findCacheDir } from "#config/paths.ts";
import { findTool } from "#process/find-tool.ts";
import type { GuestNotice } from "#runtime/guest/guest-events.ts";
import { encodePlan, type GuestPlan } from "#runtime/guest/plan-format.ts";
import { secretPlacesOf } from "#runtime/guest/plan-secrets.ts";
import type { ProgramState } from "#runtime/qemu/channel/guest-programs.ts";
import type { AgentLink, AgentLinkOptions } from "#runtime/qemu/guest/agent-link.ts";
import { findProgramExit } from "#runtime/qemu/machine/program-exit.ts";
import { agentProgram } from "#runtime/qemu/seed/agent-program.ts";
import { anInstanceNote } from "./instance-note.ts";
import { linkTo } from "./native-agent.ts";
import { waitFor } from "./wait-for.ts";

/** Each root has busybox and the folder /shared. The arguments are the folder of the test, and the programs. */
const BOOT = `set -e
cd "$1" && shift
./busybox ip link set lo up
mount -t tmpfs run /run
mkdir -p /run/agent /run/shared
for name; do
	root=/run/roots/$name
	mkdir -p "$root" && mount -t tmpfs root "$root"
	(cd "$root" && mkdir -p bin dev proc shared run/blixard && : >dev/null && ln -s /run/blixard/busybox bin/sh)
	cp agent busybox "$root/run/blixard"
	mount --rbind /proc "$root/proc"
	mount --bind /dev/null "$root/dev/null"
	mount --bind /run/shared "$root/shared"
done
mount -t tmpfs tools /bin && ./busybox cp busybox /bin
exec ./agent boot port=- root=/run/roots/main busybox=/run/blixard/busybox plan=plan <&3 3<&-`;

const NAMESPACES = ["--map-root-user", "--pid", "--fork", "--kill-child", "--mount-proc", "--net", "--uts", "--ipc"];

export interface NativeGuest extends AsyncDisposable {
  readonly link: AgentLink;
  readonly notices: readonly GuestNotice[];
  /** The lines of all programs so far. With several, each begins with `NAME | `. */
  readonly log: string;
  readonly isReady: boolean;
  /** Resolves with what the node makes of the guest's last report. */
  readonly ended: Promise<ReturnType<typeof findProgramExit>>;
  awaitProgram(name: string, isDone: (state: ProgramState) => boolean): Promise<ProgramState>;
  awaitLog(pattern: RegExp): Promise<void>;
}

export interface NativeGuestOptions extends Pick<AgentLinkOptions, "secrets"> {
  /** Later plans may add these programs. */
  readonly laterPrograms?: readonly string[];
}

/** The second end outlasts the guest. Otherwise, a write after the guest's end would fail, and drop its last report. */
async function openPort(path: string): Promise<readonly [Socket, Socket]> {
  const server = createServer({ pauseOnConnect: true }).listen(path);
  const stream = connect(path);
  const [port] = (await once(server, "connection")) as [Socket];
  server.close();
  return [stream, port];
}

export async function startNativeGuest(plan: GuestPlan, options: NativeGuestOptions = {}): Promise<NativeGuest> {
  const directory = await mkdtemp(join(tmpdir(), "blixard-guest-"));
  const busybox = findTool("busybox", { path: process.env["PATH"] ?? "", cacheDir: findCacheDir(process.env) });
  await symlink(busybox, join(directory, "busybox"));
  await writeFile(join(directory, "agent"), Buffer.from(agentProgram, "base64"), { mode: 0o755 });
  await writeFile(join(directory, "plan"), encodePlan(plan));
  const names = [...plan.programs.map(({ name }) => name), ...(options.laterPrograms ?? [])];
  const [stream, port] = await openPort(join(directory, "port"));
  const child = spawn("unshare", [...NAMESPACES, "sh", "-c", BOOT, "sh", directory, ...names], {
    stdio: ["ignore", "pipe", "pipe", port],
  });
  const hasReadAll = new Promise((resolve) => stream.once("close", resolve));
  async function awaitEnd(): Promise<void> {
    await once(child, "close");
    port.end();
    await hasReadAll;
    port.destroy();
  }
  const closed = awaitEnd();
  let [log, portTail] = ["", ""];
  for (const output of [child.stdout, child.stderr])
    output?.on("data", (data: Buffer) => (log += data.toString().replaceAll("\u001c", "")));
  const notices: GuestNotice[] = [];
  const { link, reports } = linkTo(stream, {
    note: anInstanceNote({ expectsAgent: true, secretPlaces: secretPlacesOf(plan) }),
    readiness: { isReady: false },
    secrets: options.secrets,
    onNotice: (notice) => notices.push(notice),
  });
  stream.on("data", (data: Buffer) => (portTail = (portTail + data.toString("latin1")).slice(-1024)));
  const withLog = (cause: unknown): never => {
    throw new Error(`the guest's log is:\n${log}`, { cause });
  };
  return {
    link,
    notices,
    get log() {
      return log;
    },
    get isReady() {
      return reports.includes("ready");
    },
    ended: closed.then(() => findProgramExit(portTail)),
    awaitProgram: (name, isDone) =>
      waitFor(`a state of ${name}`, async () =>
        (await link.programs.list(AbortSignal.timeout(30_000))).find((state) => state.name === name && isDone(state)),
      ).catch(withLog),
    awaitLog: async (pattern) => void (await waitFor(`${pattern}`, async () => pattern.test(log)).catch(withLog)),
    async [Symbol.asyncDispose]() {
      child.kill("SIGKILL");
      await closed;
      await rm(directory, { recursive: true, force: true });
    },
  };
}
