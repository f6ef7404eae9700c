/** How one daemon sees and controls the guest of a simulated host. */
import { PassThrough } from "node:stream";
import { BlixardError } from "#base/errors.ts";
import { succeeds } from "#base/waiting.ts";
import { createMachineEvents } from "#runtime/machine-events.ts";
import {
  type ConnectChannel,
  COPY_CHANNEL,
  type Machine,
  type MachineDiskCopy,
  type MachineMigration,
  type MachineUsage,
} from "#runtime/runtime.ts";
import { createSimulatedChannel } from "#runtime/simulated/simulated-channel.ts";
import { aSavedMachine } from "#test/support/store-fixtures.ts";
import type { HostGuest, World } from "./host-guest.ts";
import type { Life } from "./life.ts";

const usage: MachineUsage = {
  uptimeSeconds: 1,
  cpuSeconds: { user: 1, system: 1 },
  memoryResidentBytes: 1,
  disks: [],
};

export function machineOf(guest: HostGuest, world: World, life: Life): Machine {
  const { random, faults } = world;
  // The daemon's calls end with it.
  const clock = life.clock(world.clock);
  const stream = createMachineEvents();
  guest.listen((event) => stream.push(event));

  async function setPaused(isPaused: boolean): Promise<void> {
    await clock.delay(random.between(0, 10));
    guest.setPaused(isPaused);
    await clock.delay(random.between(0, 10));
  }

  async function callGuardian(): Promise<void> {
    await clock.delay(random.between(0, 10));
    if (random.chance(faults.deafHypervisor)) {
      throw new BlixardError("GUARDIAN_UNAVAILABLE", "the guardian does not answer");
    }
  }

  return {
    vmId: guest.vmId,
    instanceId: guest.instanceId,
    startTimeMs: guest.startTimeMs,
    pid: undefined,
    publishedPorts: [],
    mustReport: !guest.isSilent,
    readinessSoFar: "hypervisor",
    events: life.items(stream.events),
    migration: migrationOf(guest, world, life),
    diskCopy: diskCopyOf(guest, world, life),
    pause: async () => setPaused(true),
    resume: async () => setPaused(false),
    async shutdown({ timeoutMs, force }) {
      await callGuardian();
      if (!force) guest.askToStop();
      await life.settle(Promise.race([guest.exit, clock.delay(force ? 0 : timeoutMs)]));
      const forced = !guest.hasEnded;
      guest.end("killed");
      return { forced, exit: await guest.exit };
    },
    async kill(cause) {
      await callGuardian();
      guest.end(cause);
      return life.settle(guest.exit);
    },
    setLimits: async () => undefined,
    usage: async () => usage,
    console: notSimulated,
    ssh: notSimulated,
    guest: createSimulatedChannel(clock, 0, new AbortController().signal),
  };
}

function migrationOf(guest: HostGuest, world: World, life: Life): MachineMigration {
  const { random, writes } = world;
  const clock = life.clock(world.clock);
  return {
    state: { machine: aSavedMachine(), bootMs: 0 },
    async send(connect, signal, { hasCopy = false } = {}) {
      await clock.delay(random.between(0, 5000), signal);
      const connection = await connect(1);
      if (!hasCopy) connection.write(String(writes.get(guest.vmId)));
      guest.leave();
      return clock.now();
    },
    openArrival: async () => new PassThrough().on("data", (lastWrite: Buffer) => guest.receive(Number(lastWrite))),
    async arrive() {
      await clock.delay(random.between(0, 10));
      guest.arrive();
    },
    publishPorts: async () => {},
  };
}

function diskCopyOf(guest: HostGuest, { random, writes, clock: hostClock }: World, life: Life): MachineDiskCopy {
  const clock = life.clock(hostClock);
  let connect: ConnectChannel = () => Promise.reject(new Error("nothing is copied"));
  return {
    async begin(route, { isComplete = false }, signal) {
      connect = route.connect;
      const isKnown = guest.copyEpoch === route.epoch;
      if (isComplete && !isKnown) throw new BlixardError("HYPERVISOR_FAILED", "the copy cannot be continued");
      for (let waitedMs = 0; !(await succeeds(connect(COPY_CHANNEL))); waitedMs += 500) {
        if (isKnown && waitedMs >= 20_000) throw new BlixardError("NODE_UNREACHABLE", "the other host does not answer");
        await clock.delay(500, signal);
      }
      if (isKnown) return 0;
      await clock.delay(random.between(0, 5000), signal);
      (await connect(COPY_CHANNEL)).write(String(writes.get(guest.vmId)));
      guest.copyEpoch = route.epoch;
      return 0;
    },
    prepare: async () => {},
    takeOver: async (epoch) => void (guest.copyEpoch = epoch),
    async scrub(_options, signal) {
      await clock.delay(random.between(0, 5000), signal);
      const isEqual = (await connect(COPY_CHANNEL)).read() === null;
      return isEqual ? [] : [{ disk: "data", bytes: 4096 }];
    },
    async atRest() {
      const { cause } = await guest.exit;
      const isClean = cause === "shutdown" || cause === "reboot";
      return isClean && guest.copyEpoch !== undefined ? { epoch: guest.copyEpoch, fingerprint: "" } : undefined;
    },
    wasBegun: async () => guest.copyEpoch !== undefined,
    async keep(signal) {
      for (let silentMs = 0; silentMs < 20_000; silentMs += 1000) {
        await clock.delay(1000, signal);
        if (await succeeds(connect(COPY_CHANNEL))) silentMs = 0;
      }
      throw new BlixardError("NODE_UNREACHABLE", "the other host does not answer");
    },
    async end() {
      guest.copyEpoch = undefined;
      if (!guest.hasEnded && !guest.isElsewhere) guest.write();
    },
  };
}

async function notSimulated(): Promise<never> {
  throw new Error("not asked for here");
}
