/** Creates a host without real guests. `simulated-host.ts` says what it promises. */
import { NOT_NEEDED } from "#base/waiting.ts";
import { createMemoryLogFiles } from "../log-files.ts";
import { fileOfPart } from "./backups.ts";
import { createRuntime } from "./create-runtime.ts";
import type { Guest } from "./guest.ts";
import { HostFiles, JOURNAL_MS, overwriteFile } from "#disks/memory/host-files.ts";
import { Daemon } from "./daemon.ts";
import { endUse, type Host } from "./host-state.ts";
import { startSimulatedGuardian } from "./simulated-guardian.ts";
import { EMPTY, type SimulatedHost, type SimulatedHostOptions } from "./simulated-host.ts";
import { dataWith } from "#disks/memory/disk-data.ts";
import { CRAWL_MS, Drive } from "#disks/memory/drive.ts";

export function createSimulatedHost(options: SimulatedHostOptions): SimulatedHost {
  const { clock } = options;
  let processCount = 0;
  let count = 0;
  const host: Host<Guest> = {
    ...options,
    durationOf: options.durationOf ?? (() => 0),
    happens: options.happens ?? (() => false),
    drive: new Drive(),
    isStarved: false,
    onEvent: options.onEvent ?? (() => undefined),
    files: new HostFiles(clock),
    logFiles: createMemoryLogFiles(clock),
    guests: new Map(),
    exits: new Map(),
    diskServers: new Map(),
    power: new AbortController(),
    uses: new Map(),
    parts: new WeakMap(),
    guardian: startSimulatedGuardian(options, needsLease, { number: 1, cannotSign: false }),
    nextNumber: () => count++,
    nextProcess: () => ++processCount,
  };

  /** A guest that has ended counts, because it may restart. */
  function needsLease(): boolean {
    const guests = host.guests.values();
    return guests.some(({ firstLease }) => firstLease !== "none") || host.exits.values().some((each) => each.hadLease);
  }

  function replaceGuardian(cannotSign = false): void {
    host.guardian.stop();
    host.guardian = startSimulatedGuardian(options, needsLease, { number: host.guardian.number + 1, cannotSign });
    if (host.lease !== undefined) host.guardian.setLease(host.lease);
  }

  /** Readings and restores end with their daemon. */
  function endUses(): void {
    for (const vmId of host.uses.keys()) endUse(host, vmId, "the end of the node");
  }

  const listServers = () => host.diskServers.values().flatMap((servers) => servers.values());

  function killCopyProcesses(): void {
    for (const guest of host.guests.values()) guest.jobs.relay?.kill();
    for (const server of listServers()) server.hasEnded = true;
    host.diskServers.clear();
  }

  return {
    createRuntime(daemonClock, tasks) {
      endUses();
      for (const { jobs } of host.guests.values()) if (jobs.relay?.isAlive === true) jobs.relay.endLock();
      return createRuntime(new Daemon(host, daemonClock, tasks));
    },
    guests: host.guests,
    logFiles: host.logFiles,
    keptVmIds: () => host.files.keptVmIds(),
    storedDisks: () => host.files.storedDisks(),
    losePower() {
      // The guardian does not sync its records, so it forgets the recent starts and exits.
      const isRecent = (timeMs: number): boolean => timeMs > clock.now() - JOURNAL_MS;
      for (const [vmId, { exit }] of host.exits) if (isRecent(exit.timeMs)) host.exits.delete(vmId);
      for (const guest of host.guests.values()) {
        guest.end("host_rebooted");
        if (isRecent(guest.startTimeMs)) host.exits.delete(guest.vmId);
      }
      endUses();
      killCopyProcesses();
      host.power.abort(NOT_NEEDED);
      host.power = new AbortController();
      host.lease = undefined;
      replaceGuardian();
      host.files.losePower();
    },
    loseGuardian(next) {
      for (const guest of host.guests.values()) guest.end("guardian_lost");
      replaceGuardian(next?.cannotSign);
    },
    get isWitness() {
      return host.guardian.isWitness();
    },
    answerGuardian: (packet) => host.guardian.answer(packet),
    // The other parts of a backup are the files of its image.
    readPart: ({ kind, from }) => (kind === "disk" ? fileOfPart(host, from).data.content : EMPTY),
    writePart({ to }, content) {
      // A job that only verifies a backup has no file for it.
      if (host.parts.has(to)) overwriteFile(fileOfPart(host, to), dataWith(content));
    },
    setDrive(state, { crawlMs = CRAWL_MS } = {}) {
      host.drive.crawlMs = crawlMs;
      host.drive.state = state;
      if (host.drive.writeError === undefined) for (const guest of host.guests.values()) guest.repairDisk();
    },
    get driveState() {
      return host.drive.state;
    },
    setStarved: (isStarved) => void (host.isStarved = isStarved),
    killCopyProcesses,
    findServer: (key) => listServers().find((server) => server.key === key),
  };
}
