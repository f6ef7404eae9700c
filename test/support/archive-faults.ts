/** Kills jobs and takes their target away at random, beside a second cluster. `BLIXARD_TEST_BACKUP_FAULTS`: how often. */
import assert from "node:assert/strict";
import { once } from "node:events";
import { readFile, rm } from "node:fs/promises";
import { join } from "node:path";
import { text } from "node:stream/consumers";
import type { TestContext } from "node:test";
import { openTargetStore } from "#backup/direct-archive.ts";
import { formatRequest, type WorkerTask } from "#backup/worker-protocol.ts";
import type { TargetAccess } from "#model/backup/archive.ts";
import { type ChildHandle, spawnProcess } from "#process/spawn.ts";
import { archive, type NewTarget, prepareScene } from "./archive-contract.ts";
import { aRequest, call, chunksOf } from "./archive-scene.ts";
import { type Fault, FAULT_MARK } from "./faulty-job.ts";
import { createSeededRandom, testSeed } from "./seeded-random.ts";

const FAULTS = Number(process.env["BLIXARD_TEST_BACKUP_FAULTS"] ?? 6);
/** Few, so that backups often need chunks that a prune is about to remove. */
const WORDS = ["0", "a", "b", "c", "d", "e", "f", "g"];
/** About as many as each job makes. */
const REQUESTS = { write: 22, restore: 6, delete: 22 };

export async function runFaults(context: TestContext, newTarget: NewTarget): Promise<void> {
  const seed = testSeed();
  context.diagnostic(`seed ${seed}`);
  const random = createSeededRandom(seed);
  const { folder, target, write, listed, assertContent } = await prepareScene(context, newTarget);
  const contents = new Map<string, string>();
  /** Were listed, and nobody has asked to delete them. */
  let promised: readonly string[] = [];
  const restored = join(folder, "restored");
  const counts = { write: 0, restore: 0, delete: 0 };

  function newBackup(): readonly [id: string, words: string] {
    const backup = [`backup-${contents.size}`, [1, 2, 3].map(() => random.pick(WORDS)).join(" ")] as const;
    contents.set(...backup);
    return backup;
  }

  for (let round = 0; counts.write + counts.restore + counts.delete < FAULTS; round++) {
    const method =
      promised.length === 0
        ? "write"
        : promised.length > 3
          ? "delete"
          : random.pick(["write", "restore", "delete"] as const);
    const [id, words] = method === "write" ? newBackup() : [random.pick(promised), ""];
    const doomed = method === "delete" ? promised.filter((each) => each === id || random.chance(0.5)) : [];
    const tasks: Record<typeof method, () => Promise<WorkerTask>> = {
      write: async () => ({ method: "write", request: await aRequest(folder, id, chunksOf(words)) }),
      restore: async () => ({
        method: "restore",
        request: { id, parts: [{ name: "data/file", to: { kind: "file", path: restored } }] },
      }),
      delete: async () => ({ method: "delete", ids: doomed }),
    };
    const kind = random.pick(["kill", "kill", "error", "outage"] as const);
    const fault: Fault = { kind, request: 1 + random.below(REQUESTS[method]), isAfter: random.chance(0.5) };
    let isOver = false;
    const job = await startJob(target, await tasks[method](), fault, folder);
    const faulty = endOf(job, target).finally(() => (isOver = true));
    // The second cluster works all the time.
    const others: string[] = [];
    do {
      const isWrite = others.length < 2 && random.chance(0.5);
      if (isWrite) others.push((await write(...newBackup())).id);
      else await archive.prune(target, call);
    } while (!isOver);
    const { hasFault, isDone } = await faulty;
    if (hasFault) counts[method]++;
    else assert.ok(isDone, `round ${round}: a job without a fault has failed: ${job.stderrTail()}`);

    const now = await listed();
    const expected = [
      ...promised.filter((each) => !doomed.includes(each)),
      ...others,
      ...(isDone && method === "write" ? [id] : []),
    ];
    assert.deepEqual(
      expected.filter((each) => !now.includes(each)),
      [],
      `round ${round}: no backup is lost`,
    );
    for (const each of now) await assertContent(each, contents.get(each) ?? "");
    const file = await readFile(restored).catch(() => undefined);
    assert.ok(file === undefined || file.equals(chunksOf(contents.get(id) ?? "")), "nothing half restored looks whole");
    await rm(restored, { force: true });
    await rm(join(folder, `source-${id}`), { force: true });
    promised = now;
  }
  context.diagnostic(`faults: ${JSON.stringify(counts)}`);

  await archive.delete(target, promised, call);
  assert.ok((await archive.prune(target, call)).isComplete, "no lock of a dead job is in the way");
  assert.equal((await archive.prune(target, call)).removedChunks, 0);
}

/** Resolves when it is about to make its first request. */
async function startJob(target: TargetAccess, task: WorkerTask, fault: Fault, folder: string): Promise<ChildHandle> {
  const job = await spawnProcess({
    command: process.execPath,
    args: [join(import.meta.dirname, "faulty-job.ts")],
    environment: { PATH: process.env["PATH"], NODE_COMPILE_CACHE: join(folder, "compiled") },
    stdin: "pipe",
    stdout: "pipe",
    parentDeathSignal: "KILL",
  });
  const request = { version: 1, target, task, fault };
  job.stdin?.end(formatRequest(request));
  await once(job.stdout ?? assert.fail(), "readable");
  return job;
}

async function endOf(job: ChildHandle, target: TargetAccess) {
  const [stdout, { code }] = await Promise.all([text(job.stdout ?? assert.fail()), job.exited]);
  using store = await openTargetStore(target.location);
  // On a server, the lock of a dead job would stay for two minutes.
  for (const { name } of store.isRemote ? (await store.list("locks", undefined, call.signal)).objects : []) {
    if (!name.includes(`-${process.pid}-`)) await store.delete(`locks/${name}`, call.signal);
  }
  return { hasFault: stdout.includes(FAULT_MARK), isDone: code === 0 };
}
