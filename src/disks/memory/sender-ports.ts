/** A daemon reaches the jobs, the relay and the records of a simulated guest through these ports. */
import { BlixardError } from "#base/errors.ts";
import type { Daemon } from "#runtime/simulated/daemon.ts";
import type { Guest } from "#runtime/simulated/guest.ts";
import type { BlockJobs, RelayLink, RelayProcess, SenderFiles, SenderPorts } from "../ports.ts";
import type { Relay } from "../protocol/relay.ts";
import { noSnapshots } from "../rules/vm-snapshot.ts";
import { deviceOf, readFile, sourceOf } from "./block-device.ts";
import type { MemoryRelay, MemoryWrite } from "./relay-process.ts";
import { rangeOfBlock } from "./disk-data.ts";
import { createBaselineFiles, readBaseline } from "./baseline.ts";
import { syncFile } from "./host-files.ts";

/** A log of more than four blocks is renewed. */
const LOG_SCALE = 2048;

export function createSenderPorts(daemon: Daemon, guest: Guest): SenderPorts {
  return {
    jobs: createBlockJobs(daemon, guest),
    relay: createRelayProcess(daemon, guest),
    files: createSenderFiles(daemon, guest.vmId),
  };
}

function createBlockJobs(daemon: Daemon, guest: Guest): BlockJobs {
  const { jobs, openDisks } = guest;
  const call = (): Promise<void> => daemon.wait("call").then(() => guest.refuseWhenGone());
  return {
    diskNames: () => [...openDisks.keys()],
    inspectDisks: () => call().then(() => [...openDisks].map(([name, { file }]) => sourceOf(name, file, call))),
    list: () => call().then(() => [...jobs.epochs.values()].map((epoch) => ({ epoch, state: "ready" }))),
    async start(epoch) {
      for (const name of [...openDisks.keys()]) {
        await daemon.betweenWrites(guest, () => {
          const isKnown = jobs.relay?.isAlive === true && jobs.relay.use((relay) => relay.find(name)) !== undefined;
          if (!isKnown) throw new BlixardError("HYPERVISOR_FAILED", `no relay takes the writes to disk ${name}`);
          jobs.epochs.getOrInsert(name, epoch);
        });
      }
    },
    async end({ force = false } = {}) {
      await call();
      if (!force && jobs.announced.size > 0)
        throw new BlixardError("HYPERVISOR_FAILED", "writes are still being announced");
      if (!force) await daemon.awaitWrites(guest);
      jobs.end();
    },
    activateDisks: call,
    async announceAnew() {
      if (!guest.hasBegun || guest.state === "halted") return false;
      for (const name of [...openDisks.keys()]) {
        await daemon.betweenWrites(guest, () => {
          if (!jobs.epochs.has(name)) throw new BlixardError("HYPERVISOR_FAILED", `disk ${name} has no job`);
          jobs.announced.set(name, new Set());
        });
      }
      return true;
    },
    async endAnnouncing() {
      if (jobs.announced.size === 0) return;
      await call();
      await daemon.awaitWrites(guest);
      jobs.announced.clear();
    },
    async syncDisks() {
      await daemon.wait("file");
      guest.refuseWhenGone();
      for (const { file } of openDisks.values()) syncFile(file);
    },
    async read(name, signal) {
      await daemon.wait("transfer", signal);
      const { file, changedBlocks } = openDisks.get(name) ?? {};
      if (file === undefined) throw new BlixardError("HYPERVISOR_FAILED", `the guest has no disk ${name}`);
      const ranges = changedBlocks && [...changedBlocks].map(rangeOfBlock);
      return {
        source: deviceOf({
          read: () => call().then(() => readFile(file)),
          inspect: () => call().then(() => file.data),
        }),
        changes: ranges && (() => ranges),
        [Symbol.asyncDispose]: async () => {},
      };
    },
    async trackChanges() {
      await daemon.callHypervisor(guest);
      for (const disk of openDisks.values()) disk.changedBlocks = new Set();
    },
    async forgetChanges() {
      await call();
      for (const disk of openDisks.values()) disk.changedBlocks = undefined;
    },
    endReads: call,
  };
}

function createRelayProcess(daemon: Daemon, guest: Guest): RelayProcess {
  const { jobs } = guest;
  return {
    connect: () => daemon.wait("call").then(() => (jobs.relay?.isAlive ? openLink(jobs.relay) : undefined)),
    async start(settings) {
      await daemon.wait("launch");
      if (guest.hasEnded) throw new BlixardError("HYPERVISOR_FAILED", "the guest has ended");
      return openLink(jobs.startRelay(settings, daemon.host.files.directoryOf(guest.vmId)));
    },
    readSettings: () => jobs.settings,
    wasStarted: async () => jobs.settings !== undefined,
    async end() {
      if (jobs.settings === undefined) return;
      await daemon.wait("call");
      jobs.relay?.kill();
      jobs.relay = jobs.settings = undefined;
    },
  };

  function openLink(process: MemoryRelay): RelayLink {
    /** Most calls only look, and come five times a second. They take no time, which keeps simulations quick. */
    async function look<T>(work: (relay: Relay<MemoryWrite>) => T): Promise<T> {
      await daemon.clock.delay(0);
      if (process.isAlive) return process.use(work);
      throw new BlixardError("HYPERVISOR_FAILED", "the process that sends writes to the copy has ended");
    }
    const ask = <T>(work: (relay: Relay<MemoryWrite>) => T): Promise<T> => daemon.wait("call").then(() => look(work));
    return {
      get isOpen() {
        return process.isAlive;
      },
      configure: (settings) => ask((relay) => relay.configure((jobs.settings = settings))),
      setCopies: (epochs) => look((relay) => relay.setCopies(epochs)),
      status: (epoch) => look((relay) => relay.status(epoch)),
      connect: (...parts) => ask((relay) => void relay.connect(...parts)),
      beginFill: (epoch) => look((relay) => (relay.beginFill(epoch), true)),
      finishFill: (epoch) => look((relay) => relay.finishFill(epoch)),
      lock: (epoch, disk, range) => ask((relay) => void (process.unlock = relay.find(disk)?.disk.lock(epoch, range))),
      unlock: () => ask(() => process.endLock()),
      release: () => ask((relay) => relay.release()),
      listUnconfirmed: () => ask((relay) => relay.listUnconfirmed()),
      // The few blocks of a simulated disk would never make the log long.
      inspectLog: () =>
        look((relay) => ({ ...relay.inspectLog(), loggedBytes: relay.inspectLog().loggedBytes * LOG_SCALE })),
      ageLog: () => ask((relay) => relay.ageLog()),
      trimLog: async () => ask((relay) => relay.trimLog()),
      [Symbol.dispose]() {},
    };
  }
}

export function createSenderFiles(daemon: Daemon, vmId: string): SenderFiles {
  const { files } = daemon.host;
  return {
    readState: async () => files.vms.get(vmId)?.senderState,
    async writeState(state) {
      if (state === undefined && files.vms.get(vmId)?.senderState === undefined) return;
      await daemon.wait("call");
      files.changeRecord(files.vms.get(vmId), "senderState", state);
    },
    readChanges: async () => files.vms.get(vmId)?.changes,
    writeChanges: (record) =>
      daemon.wait("call").then(() => files.changeRecord(files.vms.get(vmId), "changes", record)),
    readBaseline: async () => readBaseline(files.vms.get(vmId)),
    ...createBaselineFiles(daemon, vmId),
    readRest: async () => files.vms.get(vmId)?.rest,
    writeRest: (rest) => files.changeRecord(files.vms.get(vmId), "rest", rest),
    async removeRest() {
      if (files.vms.get(vmId)?.rest === undefined) return;
      await daemon.wait("file");
      files.changeRecord(files.vms.get(vmId), "rest", undefined);
      files.syncJournal();
    },
    takeFingerprints(disks) {
      const fingerprints = new Map<string, string>();
      for (const name of disks) {
        const file = files.vms.get(vmId)?.files.get(name);
        if (file === undefined) return undefined;
        fingerprints.set(name, `${file.id} ${file.changes}`);
      }
      return fingerprints;
    },
    readSnapshotRecord: async () => files.vms.get(vmId)?.record ?? noSnapshots,
  };
}
