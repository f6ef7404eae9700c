/** The real agent carries out real plans on this machine: the order of starts, restarts, checks, stops and later plans. */
import assert from "node:assert/strict";
import { describe, test } from "node:test";
import type { VmSpecInput } from "#model/vm/vm-spec.ts";
import type { GuestPlan, ProgramPlan } from "#runtime/guest/plan-format.ts";
import type { ProgramState } from "#runtime/qemu/channel/guest-programs.ts";
import { outputOf } from "#test/support/guest-commands.ts";
import { aGuestPlan, type PlanScene } from "#test/support/guest-plans.ts";
import { type NativeGuest, startNativeGuest } from "#test/support/native-guest.ts";
import { waitFor } from "#test/support/wait-for.ts";

const never = new AbortController().signal;
/** The plan's delays and pauses are divided by this. */
const SPEED = 25;
const IDLE = "exec sleep 1000";
const AWAIT_GO = "until [ -e /shared/go ]; do usleep 10000; done";

type Settings = Readonly<Record<string, unknown>>;

/** Each program is its script and further settings. The first one is the main program. */
function planOf(programs: Readonly<Record<string, readonly [string, Settings?]>>, scene?: PlanScene): GuestPlan {
  // A namespace cannot raise the limits of its host.
  const ulimits = ["nofile=256", "nproc=1024"];
  const [main, ...further] = Object.entries(programs).map(([name, [script, settings]]) => ({
    ...(name !== "main" && { name }),
    ...{ command: [script], ulimits, ...settings },
  }));
  const plan = aGuestPlan({ ...main, programs: further } as VmSpecInput, scene);
  return { ...plan, programs: plan.programs.map(speedUp) };
}

function speedUp({ rules, ready, live, ...program }: ProgramPlan): ProgramPlan {
  const quick = (timeMs: number): number => Math.ceil(timeMs / SPEED);
  const quicken = ({ delayMs, listenerWaitMs, phases }: typeof ready.schedule) => ({
    ...{ delayMs: quick(delayMs), listenerWaitMs },
    phases: phases.map(({ untilMs, pauseMs }) => ({ untilMs: quick(untilMs), pauseMs: quick(pauseMs) })),
  });
  const schedules = { schedule: quicken(ready.schedule), scheduleWithNewData: quicken(ready.scheduleWithNewData) };
  return {
    ...program,
    rules: { ...rules, delaysMs: rules.delaysMs.map(quick) },
    ready: { ...ready, ...schedules, patienceMs: quick(ready.patienceMs) },
    live: live && { ...live, pauseMs: quick(live.pauseMs), firstPatienceMs: 0 },
  };
}

const isReady = ({ phase, id }: ProgramState): boolean => phase === "ready" && id !== "";
const untilReady = (guest: NativeGuest): Promise<unknown> => waitFor("readiness", async () => guest.isReady);
const linesOf = (guest: NativeGuest, pattern: RegExp): readonly string[] => guest.log.match(pattern) ?? [];

async function apply({ link }: NativeGuest, plan: GuestPlan): Promise<void> {
  await link.programs.prepare(plan, never);
  await link.programs.apply(plan, undefined, never);
}

describe("programs of a plan", { concurrency: 4 }, () => {
  test("are ready when they listen at their ready port, which the kernel writes with capital letters", async () => {
    const network = { kind: "user", ports: [{ guestPort: 0x1f90 }] };
    await using guest = await startNativeGuest(
      planOf({
        main: ["exec httpd -f -p 8080", { readyPort: 0x1f90, network }],
        worker: [`echo follows; ${IDLE}`, { startAfter: ["main"] }],
      }),
    );
    await untilReady(guest);
    await guest.awaitLog(/worker \| follows/);
  });

  test("say why a step fails for a user that the image lacks", async () => {
    const plan = planOf({ main: [IDLE] });
    await using guest = await startNativeGuest({
      ...plan,
      prepare: [...plan.prepare, ["mount-secret", "", "/run/key", "/key", "unknown", ""]],
    });
    await guest.awaitLog(/the program's user does not exist/);
  });

  test("start when the programs before them are ready or have completed, and the guest is ready after all", async () => {
    await using guest = await startNativeGuest(
      planOf({
        main: [`echo sees $(ls /shared); ${IDLE}`, { startAfter: ["db", "migrate:completed"] }],
        db: [`${AWAIT_GO}; touch /shared/db; ${IDLE}`, { readyCommand: "ls /shared/db" }],
        // It counts as ready long before it completes.
        migrate: ["echo sees $(ls /shared); usleep 300000; touch /shared/schema", { startAfter: ["db"] }],
      }),
    );
    await guest.awaitLog(/db \| the ready command fails: ls: /);
    assert.equal(guest.isReady, false);
    await outputOf(guest.link, "touch /shared/go");
    await untilReady(guest);
    await guest.awaitLog(/main \| sees/);
    assert.deepEqual(linesOf(guest, /^\w+ \| sees.*/gm), ["migrate | sees db go", "main | sees db go schema"]);
  });

  test("start again after pauses that double, and the node hears of each failure", async () => {
    await using guest = await startNativeGuest(
      planOf({ main: [IDLE], worker: [`${AWAIT_GO}; [ -e /shared/well ] || exit 3; ${IDLE}`] }),
    );
    await untilReady(guest);
    await outputOf(guest.link, "touch /shared/go");
    const failed = await guest.awaitProgram("worker", ({ failures, phase }) => failures >= 5 && phase === "waiting");
    await outputOf(guest.link, "touch /shared/well");
    const { startedMs } = await guest.awaitProgram("worker", isReady);
    assert.ok(startedMs - failed.endedMs >= 16_000 / SPEED, "the fifth pause was kept");
    assert.deepEqual(linesOf(guest, /(?<=ended with exit code 3, and starts again in ).*/g).slice(0, 5), [
      ...["40 ms", "80 ms", "160 ms", "320 ms", "640 ms"],
    ]);
    assert.equal(guest.notices[0]?.failure, "worker ended with exit code 3");
  });

  test("start again at once after a steady run with exit code 0, which is no failure", async () => {
    const plan = planOf({ main: [IDLE], worker: ["usleep 50000", { restartPolicy: "always" }] });
    const programs = plan.programs.map((each) => ({ ...each, rules: { ...each.rules, steadyMs: 0 } }));
    await using guest = await startNativeGuest({ ...plan, programs });
    await guest.awaitLog(/(?:worker \| the program ended with exit code 0, and starts again\n.*){6}/s);
    assert.deepEqual(guest.notices, []);
  });

  test("end the guest: the only one at once, the main one at its fifth failure, and another one during the boot", async () => {
    const ends = [
      planOf({ main: ["echo run; exit 42"] }),
      planOf({ main: ["echo run; exit 1"], worker: [IDLE] }),
      planOf({ main: [IDLE], setup: ["echo run; exit 7", { restartPolicy: "never", readyCommand: "false" }] }),
    ].map(async (plan) => {
      await using guest = await startNativeGuest(plan);
      return [(await guest.ended)?.detail, linesOf(guest, /run$/gm).length];
    });
    assert.deepEqual(await Promise.all(ends), [
      ["exit code 42", 1],
      ["program main: exit code 1", 5],
      ["program setup: exit code 7", 1],
    ]);
  });

  test("get their stop signal, and are killed if they ignore it", async () => {
    const loop = "echo runs; while :; do usleep 10000; done";
    await using guest = await startNativeGuest(
      planOf({
        main: [`trap "echo stops; exit 3" QUIT; ${loop}`, { stopSignal: "QUIT" }],
        deaf: [`trap "" TERM; ${loop}`],
      }),
    );
    await guest.awaitLog(/runs.*runs/s);
    assert.ok(await guest.link.powerOff(4000));
    assert.partialDeepStrictEqual(await guest.ended, { cause: "shutdown", exitCode: 3 });
    assert.match(guest.log, /main \| stops/);
  });

  test("get their secrets before they start, and no word of a plan reaches a shell", async () => {
    const environment = ["PLAIN=it's $(reboot)\nand more"];
    const plan = planOf({ main: [`echo "[$KEY] [$PLAIN]"; ${IDLE}`, { environment, secrets: { KEY: "key" } }] });
    await using guest = await startNativeGuest(plan, { secrets: { KEY: Buffer.from("a`b") } });
    await guest.awaitLog(/^\[a`b\] \[it's \$\(reboot\)\nand more\]$/m);
  });

  test("are killed when their live command keeps failing", async () => {
    await using guest = await startNativeGuest(
      planOf({ main: [IDLE], worker: [IDLE, { liveCommand: "false", readyCommand: "true" }] }),
    );
    await guest.awaitLog(/live command keeps failing.*worker \| the program was killed by signal 9, and starts again/s);
  });
});

describe("the health check of an image", { concurrency: 2 }, () => {
  const healthCheck = { intervalMs: 30_000, timeoutMs: 30_000, startPeriodMs: 0, startIntervalMs: 5000, retries: 3 };

  test("does not run while a new database listens only at the loopback", async () => {
    const script = `httpd -p 127.0.0.1:5432; echo temporary; ${AWAIT_GO}; touch /shared/real; exec httpd -f -p 5433`;
    const image = {
      command: [script],
      exposedPorts: [{ port: 5432, protocol: "tcp" }],
      healthCheck: { ...healthCheck, intervalMs: 100, command: ["/bin/sh", "-c", "ls /shared >>/checks"] },
    } as const;
    const plan = planOf({ main: [script] }, { image });
    const marker = ["write-words", "/run/agent/programs/main/has-new-data"];
    await using guest = await startNativeGuest({ ...plan, prepare: [...plan.prepare, marker] });
    await guest.awaitLog(/temporary/);
    await outputOf(guest.link, "usleep 300000; touch /shared/go");
    await untilReady(guest);
    assert.equal(await outputOf(guest.link, "cat /checks"), "go\nreal\n");
  });

  test("is given up on time, also if its next run would be much later", async () => {
    const image = { healthCheck: { ...healthCheck, command: ["/bin/sh", "-c", "false"] } };
    const plan = planOf({ main: [IDLE, { readyPatienceMs: 5000 }] }, { image });
    const schedule = { delayMs: 0, listenerWaitMs: 0, phases: [{ untilMs: 0, pauseMs: 3_600_000 }] };
    const programs = plan.programs.map((each) => ({ ...each, ready: { ...each.ready, schedule } }));
    await using guest = await startNativeGuest({ ...plan, programs });
    await guest.awaitLog(/the image's health check is given up/);
  });

  test("is killed after its timeout, and given up after the VM's patience", async () => {
    const image = { healthCheck: { ...healthCheck, timeoutMs: 20, command: ["/bin/sh", "-c", IDLE] } };
    await using guest = await startNativeGuest(planOf({ main: [IDLE, { readyPatienceMs: 1000 }] }, { image }));
    await untilReady(guest);
    await guest.awaitLog(/health check fails: it was killed after its timeout of 20 ms\n.*health check is given up/);
  });
});

describe("a running guest with a new plan", { concurrency: 4 }, () => {
  const serve = (name: string) =>
    [`trap "echo ${name} stops; exit" TERM; echo ${name} starts; sleep 1000 & wait`] as const;
  const main = serve("proxy");

  test("replaces, adds and removes programs, leaves the others alone, and takes the change back", async () => {
    const first = planOf({ main, web: serve("v1"), old: serve("old") });
    await using guest = await startNativeGuest(first, { laterPrograms: ["new"] });
    await untilReady(guest);
    await guest.awaitLog(/(?:starts.*){3}/s);
    const before = await guest.awaitProgram("main", isReady);
    const second = planOf({ main, web: serve("v2"), new: serve("new") });
    await apply(guest, second);
    await apply(guest, second);
    await guest.awaitLog(/(?:starts.*){5}/s);
    assert.deepEqual((await guest.link.programs.list(never)).map(({ name }) => name).toSorted(), [
      "main",
      "new",
      "web",
    ]);
    await apply(guest, first);
    await guest.awaitLog(/(?:starts.*){7}/s);
    assert.deepEqual(linesOf(guest, /(?<=^web \| ).*/gm), [
      "v1 starts",
      "v1 stops",
      "v2 starts",
      "v2 stops",
      "v1 starts",
    ]);
    assert.deepEqual(linesOf(guest, /(?<=^old \| ).*/gm), ["old starts", "old stops", "old starts"]);
    assert.deepEqual(await guest.awaitProgram("main", isReady), before);
  });

  test("restarts, stops and starts one program, also the only one", async () => {
    await using guest = await startNativeGuest(planOf({ main }));
    await guest.awaitLog(/starts/);
    await apply(guest, planOf({ main }, { revisions: { main: 1 } }));
    await guest.awaitLog(/starts.*starts/s);
    await apply(guest, planOf({ main }, { stopped: ["main"] }));
    await guest.awaitProgram("main", ({ phase }) => phase === "stopped");
    await apply(guest, planOf({ main }));
    await guest.awaitLog(/^(?:proxy starts\nproxy stops\n){2}proxy starts\n$/);
  });

  test("outlives a bad version of its main program", async () => {
    await using guest = await startNativeGuest(planOf({ main }));
    await untilReady(guest);
    await apply(guest, planOf({ main: ["exit 1"] }));
    await guest.awaitProgram("main", ({ failures }) => failures >= 2);
    await apply(guest, planOf({ main: ["exit 2", { restartPolicy: "never" }] }));
    await guest.awaitProgram("main", ({ phase }) => phase === "failed");
    await apply(guest, planOf({ main }));
    assert.equal((await guest.awaitProgram("main", isReady)).failures, 0);
  });

  test("keeps the old program while the migration of the new one has not completed", async () => {
    const release = (version: string, migration: string): GuestPlan =>
      planOf({
        main: [serve(version)[0], { startAfter: ["migrate:completed"] }],
        migrate: [migration, { restartPolicy: "never" }],
      });
    await using guest = await startNativeGuest(release("v1", "true"));
    await untilReady(guest);
    await assert.rejects(apply(guest, release("v2", "exit 9")), /main waits for migrate, which ended with exit code 9/);
    await apply(guest, release("v3", "exit 0"));
    await guest.awaitLog(/v3 starts/);
    assert.deepEqual(linesOf(guest, /v\d starts/g), ["v1 starts", "v3 starts"]);
  });

  test("runs a job once, and a user's command in a root of its own", async () => {
    await using guest = await startNativeGuest(planOf({ main }), { laterPrograms: ["job", "user"] });
    await untilReady(guest);
    const runs = ["job", "user"];
    await apply(guest, planOf({ main, job: ["echo works; exit 5"], user: [IDLE] }, { runs }));
    const { exit } = await guest.awaitProgram("job", ({ phase }) => phase === "failed");
    assert.deepEqual(exit, { kind: "exited", code: 5 });
    await guest.awaitLog(/^job \| works$/m);
    assert.equal(await outputOf(guest.link, "echo $OTEL_SERVICE_NAME", { program: "user" }), "user\n");
    await apply(guest, planOf({ main }));
    assert.deepEqual(guest.notices, []);
  });

  test("gives the OTLP ports to a program that wants them", async () => {
    await using guest = await startNativeGuest(planOf({ main }), { laterPrograms: ["jaeger"] });
    await untilReady(guest);
    await apply(guest, planOf({ main, jaeger: [`httpd -p 4318 && echo listens; ${IDLE}`] }));
    await guest.awaitLog(/jaeger \| listens/);
  });
});
