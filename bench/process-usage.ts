/** Resources that a process has used. On a shared machine, they say more than the elapsed time. */
import { spawn } from "node:child_process";
import { once } from "node:events";
import { readdir, readFile } from "node:fs/promises";

/** CPU time of all its threads. */
export async function readCpuSeconds(pid: number): Promise<number> {
  const threads = await readdir(`/proc/${pid}/task`);
  const nanoseconds = await Promise.all(
    threads.map(async (thread) => {
      const text = await readFile(`/proc/${pid}/task/${thread}/schedstat`, "utf8").catch(() => "0");
      return Number(text.split(" ", 1)[0]);
    }),
  );
  return nanoseconds.reduce((sum, value) => sum + value, 0) / 1e9;
}

export async function readRssBytes(pid: number): Promise<number> {
  const status = await readFile(`/proc/${pid}/status`, "utf8");
  return Number(/VmRSS:\s*(\d+)/.exec(status)?.[1]) * 1024;
}

/** Returns the resident memory of a new Node.js process. The kernel may take pages away from one that has long been idle. */
export async function measureIdleNodeMib(): Promise<number> {
  using idle = spawn(process.execPath, ["-e", "process.stdin.resume(); require('fs').writeSync(1, 'ready')"]);
  await once(idle.stdout, "data");
  return (await readRssBytes(idle.pid ?? 0)) / 2 ** 20;
}
