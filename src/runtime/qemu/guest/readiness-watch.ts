/**
 * Finds out when a guest is ready: by its agent, the channels that it opens, its QEMU guest agent, or its port. Records
 * it for the next daemon. Also ends a guest whose firmware hangs because there is nothing to boot.
 */
import type { Duplex } from "node:stream";
import { readSerialTail } from "#guardian/serial-log.ts";
import type { Clock } from "#base/clock.ts";
import type { ReadinessSource } from "#model/vm/vm.ts";
import type { GuestBoot, MachineEvent } from "../../runtime.ts";
import { watchBootSector } from "./boot-sector.ts";
import { bestReadiness, decideReadiness } from "./guest-readiness.ts";
import type { Execute } from "../monitor/qmp-client.ts";
import type { InstanceNote } from "../plan/instance-note.ts";
import { waitForPort } from "./port-watch.ts";
import { QEMU_AGENT_CHANNEL, sshChannels } from "../plan/qemu-arguments.ts";
import { waitForQemuGuestAgent } from "./qemu-guest-agent.ts";
import { type Readiness, writeReadiness } from "./readiness-file.ts";

export interface ReadinessWatch {
  readonly isReady: boolean;
  /** Duration of the guest's boot, or of its template's. */
  readonly bootMs: number;
  /** Best known source, even if it is not sufficient. */
  readonly soFar: ReadinessSource;
  /** The guest runs. `known`: an earlier daemon saw that it was ready. */
  begin(known?: Readiness): Promise<void>;
  /** Blixard's agent in the guest has reported. */
  onReport(boot: GuestBoot): void;
  /** QEMU reported that the guest opened this channel. */
  onChannelOpened(label: unknown): void;
  /** The guest may have opened channels while no daemon was connected. */
  findOpenChannels(): Promise<void>;
  watchPort(): void;
}

export interface ReadinessWatchOptions {
  readonly instanceId: string;
  readonly startTimeMs: number;
  readonly note: InstanceNote;
  readonly readinessPath: string;
  readonly logDir: string;
  readonly clock: Clock;
  readonly execute: Execute;
  readonly openChannel: (name: string) => Promise<Duplex>;
  readonly endUnbootable: () => Promise<unknown>;
  readonly report: (event: MachineEvent & { readonly kind: "ready" }) => void;
  readonly warn: (message: string, error: unknown) => void;
}

const [FIRST_SSH_CHANNEL] = sshChannels;

/** @param signal aborted when the guest has ended, or when the daemon stops */
export function createReadinessWatch(options: ReadinessWatchOptions, signal: AbortSignal): ReadinessWatch {
  const { instanceId, note, clock, execute } = options;
  /** Everything that indicates that the guest is ready, even if it is not sufficient. */
  const seen = new Set<ReadinessSource>();
  let isReady = false;
  let bootMs = 0;
  let reportedBoot: GuestBoot | undefined;

  function see(shown: ReadinessSource): void {
    seen.add(shown);
    const source = decideReadiness(note, seen);
    if (isReady || signal.aborted || source === undefined) return;
    const readiness = { instanceId, source, boot: reportedBoot, timeMs: clock.now() };
    announce(readiness);
    writeReadiness(options.readinessPath, readiness).catch((error: unknown) =>
      options.warn("could not record that the guest is ready", error),
    );
  }

  function announce({ source, boot, timeMs }: Readiness): void {
    isReady = true;
    bootMs = Math.round(boot?.replacedBootMs ?? timeMs - (boot?.hypervisorStartTimeMs ?? options.startTimeMs));
    options.report({ kind: "ready", source, boot, timeMs });
  }

  function inBackground(work: Promise<void>, failure: string): void {
    work.catch((error: unknown) => {
      if (!signal.aborted) options.warn(failure, error);
    });
  }

  function seeAfter(source: ReadinessSource, shown: Promise<void>): void {
    const seeing = shown.then(() => see(source));
    inBackground(seeing, "could not ask whether the guest is ready");
  }

  function onChannelOpened(label: unknown): void {
    // The guest opens this channel when users can log in.
    if (label === FIRST_SSH_CHANNEL) see("ssh");
    if (label !== QEMU_AGENT_CHANNEL || isReady) return;
    const openChannel = async (): Promise<Duplex> => options.openChannel(QEMU_AGENT_CHANNEL);
    seeAfter("qemu_agent", waitForQemuGuestAgent({ openChannel, clock }, signal));
  }

  async function findOpenChannels(): Promise<void> {
    if (isReady || !(note.mayReport || note.expectsSsh)) return;
    const devices = (await execute("query-chardev")) as readonly Readonly<Record<string, unknown>>[];
    for (const device of devices) if (device["frontend-open"] === true) onChannelOpened(device["label"]);
  }

  function watchPort(): void {
    const port = note.publishedPorts.find(
      ({ guestPort, protocol }) => protocol === "tcp" && guestPort === note.readyPort,
    );
    if (isReady || port === undefined) return;
    const describeNetwork = async (): Promise<string> =>
      String(await execute("human-monitor-command", { "command-line": "info usernet" }));
    seeAfter("port", waitForPort({ port, clock, describeNetwork }, signal));
  }

  async function watchFirmware(): Promise<void> {
    const readLastOutput = (): Promise<string> => readSerialTail(options.logDir);
    if (await watchBootSector({ clock, execute, readLastOutput }, signal)) await options.endUnbootable();
  }

  return {
    get isReady() {
      return isReady;
    },
    get bootMs() {
      return bootMs;
    },
    get soFar() {
      return bestReadiness(seen);
    },
    async begin(known) {
      const bootsFromDisk = note.kernelCommandLine === undefined && note.machine?.plan.memory === undefined;
      if (bootsFromDisk) inBackground(watchFirmware(), "could not check whether the guest boots");
      if (known !== undefined) announce(known);
      watchPort();
      see("hypervisor");
      await findOpenChannels();
    },
    onReport(boot) {
      reportedBoot = boot;
      see("guest");
    },
    onChannelOpened,
    findOpenChannels,
    watchPort,
  };
}
