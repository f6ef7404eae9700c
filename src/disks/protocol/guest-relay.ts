/** Keeps the daemon's one link to the relay of a guest, and starts a relay where none runs. */
import { createSlots } from "#base/slots.ts";
import { succeeds } from "#base/waiting.ts";
import type { DiskRanges, RelayLink, RelaySettings, SenderPorts } from "../ports.ts";
import type { SenderStateFile } from "./sender-state.ts";

export interface GuestRelay {
  open(signal: AbortSignal): Promise<RelayLink>;
  /** Also tells it which copies must confirm a write. It may be new, or may have missed a change. */
  openWithCopies(signal: AbortSignal): Promise<RelayLink>;
  /** Tells it the guest's present disks. Call this while there are no jobs. */
  followDisks(): Promise<void>;
  /** Replaces a relay that has crashed or hangs. Resolves with whether a relay now confirms all writes by itself. */
  release(): Promise<boolean>;
  /** Returns the writes that have succeeded since the release. Undefined: a relay that has known some of them is gone. */
  readUnconfirmed(): Promise<readonly DiskRanges[] | undefined>;
  end(): Promise<void>;
}

/** @param lifetime is aborted when the guest has ended, or when the daemon stops */
export function createGuestRelay(
  { relay, jobs }: SenderPorts,
  state: SenderStateFile,
  lifetime: AbortSignal,
): GuestRelay {
  const turns = createSlots(1);
  let link: RelayLink | undefined;
  /** A relay may have followed the request, even if it has not answered. */
  const released = new Set<RelayLink>();
  lifetime.addEventListener("abort", () => link?.[Symbol.dispose](), { once: true });

  async function inspectSettings(): Promise<RelaySettings> {
    return { disks: (await jobs.inspectDisks()).map(({ name, sizeBytes }) => ({ name, sizeBytes })) };
  }

  function adopt<Link extends RelayLink | undefined>(next: Link): Link {
    link = next;
    if (lifetime.aborted) next?.[Symbol.dispose]();
    return next;
  }

  async function find(): Promise<RelayLink | undefined> {
    return link?.isOpen === true ? link : adopt(await relay.connect());
  }

  async function start(): Promise<RelayLink> {
    // The hypervisor is not asked after a relay has crashed, because its monitor may then wait for a write.
    return adopt(await relay.start(relay.readSettings() ?? (await inspectSettings())));
  }

  function release(through: RelayLink): Promise<void> {
    released.add(through);
    return through.release();
  }

  function open(signal: AbortSignal): Promise<RelayLink> {
    return turns.run(lifetime, async () => (signal.throwIfAborted(), (await find()) ?? start()));
  }

  return {
    open,
    async openWithCopies(signal) {
      const opened = await open(signal);
      const known = await state.read();
      await opened.setCopies([known?.epoch, known?.next?.epoch].filter((epoch) => epoch !== undefined));
      return opened;
    },
    async followDisks() {
      const settings = await inspectSettings();
      await turns.run(lifetime, async () => ((await find()) ?? (await start())).configure(settings));
    },
    release: () =>
      turns.run(lifetime, async () => {
        const found = await find();
        if (found !== undefined && (await succeeds(release(found)))) return true;
        if (lifetime.aborted || relay.readSettings() === undefined) return false;
        return succeeds(start().then(release));
      }),
    readUnconfirmed: async () => (released.size === 1 ? [...released][0]?.listUnconfirmed() : undefined),
    end: () =>
      turns.run(lifetime, async () => {
        link?.[Symbol.dispose]();
        link = undefined;
        released.clear();
        await relay.end();
      }),
  };
}
