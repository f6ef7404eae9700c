/**
 * Keeps the reader and the captures running for the taps that are to be read, and tells the reader which tap is whose. A
 * node without such a tap has no process and no timer of this module.
 *
 * A new reader gets new captures, because the old one may have left their pipes in the middle of a block.
 */
import { networkProgramRestarts } from "#gen/telemetry/metrics.ts";
import type { Repetition } from "#base/tasks.ts";
import { createWakeSignal } from "#base/wake-signal.ts";
import type { CallClaim } from "#model/calls/call-claim.ts";
import type { NetworkMember } from "#model/network/network.ts";
import type { GuestTaps, TappedNetwork } from "#network/guest-taps.ts";
import type { Telemetry } from "#telemetry/port.ts";
import type { Command, NetworkSettings, Report } from "../messages.ts";
import { createParties, type Parties } from "./parties.ts";
import { prepareDirectory, type ProgramsHost, runCapture, runReader } from "./programs.ts";

export interface ReadingOptions extends ProgramsHost, Pick<Telemetry, "logger" | "metrics" | "tasks"> {
  readonly taps: GuestTaps;
  readonly isRead: (project: string) => boolean;
  readonly onReport: (report: Report) => void;
  /** Guests of the project have run for a while without being read. */
  readonly onGap: (project: string) => void;
}

/** A VM of this node whose calls are read, or were until a moment ago. */
export interface ReadVm {
  readonly member: NetworkMember;
  readonly project: string;
  readonly parties: Parties;
}

interface Tap {
  member: NetworkMember;
  /** The monotonic time at which it was found missing. */
  goneAtMs?: number | undefined;
}

interface Network {
  readonly parties: Parties;
  /** The keys are the indexes of the interfaces. */
  readonly taps: Map<number, Tap>;
  /** Undefined: the node no longer has it. */
  tapped: TappedNetwork | undefined;
  /** `taps` is that of this version. */
  version: string;
  /** The next capture follows a time without one. */
  hasGap: boolean;
  capture?: Repetition | undefined;
  pipePath?: string | undefined;
}

/** The last packets of a guest are still on their way when its tap is gone. */
const LINGER_MS = 3_000;
/** The reader reports the rest of a VM's calls when it hears that the tap is gone. */
const LAST_REPORT_MS = 2_000;
const RETRY = { initialMs: 1_000, maximumMs: 60_000 };
const STABLE_MS = 60_000;
/** A ring takes its memory at once, so only the first networks of a node get a large one. */
export const rings = { largeBytes: 2 * 2 ** 20, largeCount: 4, smallBytes: 512 * 1024 } as const;

export function keepReading(options: ReadingOptions) {
  const { taps, isRead, clock, tasks } = options;
  const networks = new Map<string, Network>();
  const wake = createWakeSignal(clock);
  const reader = keepReader(options, onReaderChange);
  let sent = "";
  /** Its guests have run since the last daemon. */
  let isFirstPass = true;

  function onReaderChange(): void {
    sent = "";
    for (const network of networks.values()) network.pipePath = undefined;
    wake.wake();
  }

  function settingsOf(): readonly NetworkSettings[] {
    return [...networks].flatMap(([id, { parties, taps: known, pipePath }]) => {
      const { project, range } = parties.view().network;
      const read = [...known].filter(([, { goneAtMs = Infinity }]) => clock.monotonicMs() - goneAtMs < LINGER_MS);
      const own = read.map(([index, { member }]) => ({ index, vmId: member.id, address: member.address }));
      return isRead(project) && (own.length > 0 || pipePath !== undefined)
        ? { id, project, range, pipePath, taps: own }
        : [];
    });
  }

  /** A tap that only waits for its guest counts too, so that the reader is ready for the first packet. */
  const isWanted = ({ parties, taps: known, tapped }: Network): boolean =>
    isRead(parties.view().network.project) && (known.size > 0 || tapped?.hasTaps === true);

  async function keepCapture(network: Network): Promise<void> {
    const namespacePath = reader.isRunning() && isWanted(network) ? network.tapped?.namespacePath : undefined;
    if (network.capture !== undefined && (namespacePath === undefined || reader.isNewTo(network.capture))) {
      await network.capture.stop();
      network.capture = undefined;
    }
    if (namespacePath === undefined || network.capture !== undefined) return;
    const others = [...networks.values()].filter(({ capture }) => capture !== undefined).length;
    network.capture = reader.startCapture(network.parties.view().network.name, {
      namespacePath,
      ringBytes: others < rings.largeCount ? rings.largeBytes : rings.smallBytes,
      onPipe(pipePath) {
        if (pipePath !== undefined && network.hasGap) options.onGap(network.parties.view().network.project);
        network.hasGap = pipePath === undefined && isWanted(network);
        network.pipePath = pipePath;
        wake.wake();
      },
    });
  }

  function follow(): void {
    const present = new Map(taps.list().map((tapped) => [tapped.view.network.id, tapped]));
    for (const [id, tapped] of present) {
      networks
        .getOrInsertComputed(id, () => ({
          parties: createParties(tapped.view),
          taps: new Map(),
          tapped,
          version: "",
          hasGap: isFirstPass && tapped.hasTaps,
        }))
        .parties.update(tapped.view);
    }
    for (const [id, network] of networks) network.tapped = present.get(id);
    isFirstPass = false;
  }

  async function pass(): Promise<number> {
    follow();
    // One network that cannot be read must not hold up the others.
    const results = await Promise.allSettled(
      networks.values().map((network) => updateTaps(network, isRead, clock.monotonicMs())),
    );
    const isNeeded = networks.values().some(isWanted);
    if (isNeeded) reader.start();
    for (const [id, network] of networks) {
      await keepCapture(network);
      if (network.tapped === undefined && network.taps.size === 0) networks.delete(id);
    }
    if (!isNeeded) await reader.stop();
    const settings = settingsOf();
    if (JSON.stringify(settings) !== sent) reader.send({ kind: "networks", networks: settings });
    sent = JSON.stringify(settings);
    const failure = results.find((result) => result.status === "rejected");
    if (failure !== undefined) throw failure.reason;
    const isLingering = networks
      .values()
      .some((network) => network.taps.values().some(({ goneAtMs }) => goneAtMs !== undefined));
    return isLingering ? LAST_REPORT_MS / 2 : Infinity;
  }

  const warning = "cannot find the interfaces whose calls are read";
  const loop = tasks.repeat({ name: "calls", subject: "taps", warning, toleratedFailures: 2, clock, wake }, pass);
  taps.onChange(wake.wake);

  return {
    /** Begins, or looks again at which projects are read. */
    update(): void {
      loop.start();
      wake.wake();
    },
    hasProject: (name: string): boolean =>
      networks.values().some(({ parties }) => parties.view().network.project === name),
    partiesOf: (networkId: string): Parties | undefined => networks.get(networkId)?.parties,
    vmOf(vmId: string): ReadVm | undefined {
      for (const { parties, taps: known } of networks.values()) {
        const { project } = parties.view().network;
        const tap = known.values().find(({ member }) => member.id === vmId);
        if (tap !== undefined) return isRead(project) ? { member: tap.member, project, parties } : undefined;
      }
      return undefined;
    },
    /** Finds a VM of any node. */
    findMember: (vmId: string) =>
      networks
        .values()
        .map(({ parties }) => parties.view().members.get(vmId))
        .find((member) => member !== undefined),
    claim: (vmIds: readonly string[], claim: CallClaim): void => reader.send({ kind: "claim", vmIds, claim }),
    async stop(): Promise<void> {
      await loop.stop();
      await Promise.all(networks.values().flatMap(({ capture }) => (capture === undefined ? [] : [capture.stop()])));
      await reader.stop();
    },
  };
}

async function updateTaps(network: Network, isRead: ReadingOptions["isRead"], nowMs: number): Promise<void> {
  const { taps, parties } = network;
  const { members, network: settings } = parties.view();
  const tapped = isRead(settings.project) ? network.tapped : undefined;
  const version = tapped?.hasTaps === true ? tapped.version : "";
  for (const [index, tap] of taps) {
    tap.member = members.get(tap.member.id) ?? tap.member;
    if (nowMs - (tap.goneAtMs ?? nowMs) >= LINGER_MS + LAST_REPORT_MS) taps.delete(index);
  }
  if (version === network.version) return;
  const found = (version === "" ? undefined : await tapped?.readTaps()) ?? new Map<number, NetworkMember>();
  network.version = version;
  for (const [index, tap] of taps) if (!found.has(index)) tap.goneAtMs ??= nowMs;
  for (const [index, member] of found) taps.set(index, { member });
}

interface CaptureOptions {
  readonly namespacePath: string;
  readonly ringBytes: number;
  /** Undefined: the capture has ended. */
  readonly onPipe: (pipePath: string | undefined) => void;
}

/** @param onChange is called when a process of the reader has started or ended */
function keepReader(options: ReadingOptions, onChange: () => void) {
  const { clock, tasks, logger, metrics, onReport } = options;
  let running: Repetition | undefined;
  let user: ReturnType<typeof prepareDirectory> | undefined;
  let current: { readonly send: (command: Command) => void; readonly captures: WeakSet<Repetition> } | undefined;

  function keep(
    program: "reader" | "capture",
    subject: string,
    run: (signal: AbortSignal) => Promise<void>,
  ): Repetition {
    const warning = `calls are not read, because ${subject} has failed`;
    let runs = 0;
    const repetition = tasks.repeat(
      { name: "calls", subject, warning, clock, backoff: RETRY, stableAfterMs: STABLE_MS },
      async (signal) => {
        if (runs++ > 0) metrics.bind(networkProgramRestarts, { "blixard.network.program": program }).add(1);
        await run(signal);
        return "done";
      },
    );
    repetition.start();
    return repetition;
  }

  async function run(signal: AbortSignal): Promise<void> {
    const onStart = (send: (command: Command) => void): void => {
      current = { send, captures: new WeakSet() };
      onChange();
    };
    const onBug = (place: string): void =>
      logger.warn(`the reader of calls has skipped traffic because of a bug: ${place}`);
    try {
      await runReader(options, (user ??= prepareDirectory(options)), { onStart, onReport, onBug }, signal);
    } finally {
      current = undefined;
      onChange();
    }
  }

  return {
    start: (): void => void (running ??= keep("reader", "the reader", run)),
    isRunning: (): boolean => current !== undefined,
    isNewTo: (capture: Repetition): boolean => current?.captures.has(capture) !== true,
    send: (command: Command): void => current?.send(command),
    startCapture(networkName: string, { onPipe, ...request }: CaptureOptions): Repetition {
      const reader = current;
      const onStart = (pipePath: string): void => (reader === current ? onPipe(pipePath) : undefined);
      const capture = keep("capture", `the capture of network ${networkName}`, (signal) =>
        runCapture(options, { ...request, onStart }, signal).finally(() => onPipe(undefined)),
      );
      reader?.captures.add(capture);
      return capture;
    },
    async stop(): Promise<void> {
      await running?.stop();
      user?.[Symbol.dispose]();
      [running, user] = [undefined, undefined];
    },
  };
}
