/** The block jobs of a simulated hypervisor. Like QEMU's, they pass a write to the relay after the disk has got it. */
import type { Host } from "#runtime/simulated/host-state.ts";
import type { RelaySettings } from "../ports.ts";
import { type BlockWrite, rangeOfBlock } from "./disk-data.ts";
import { MemoryRelay, type MemoryWrite } from "./relay-process.ts";
import type { VmDirectory } from "./host-files.ts";

export class GuestJobs {
  readonly #host: Host;
  readonly #instanceId: string;
  readonly #onFinished: () => void;
  /** The relay has not confirmed these writes yet. The keys are the names of their disks. */
  readonly #open = new Map<string, BlockWrite>();
  /** The keys are the names of the disks that have a job, and the values the epochs for which they were started. */
  readonly epochs = new Map<string, number>();
  /** The keys are the names of the disks whose writes are announced, and the values the blocks that have been. */
  readonly announced = new Map<string, Set<number>>();
  relay: MemoryRelay | undefined;
  /** They outlive a relay that crashes. */
  settings: RelaySettings | undefined;

  /** @param onFinished is called when no write is open any more */
  constructor(host: Host, instanceId: string, onFinished: () => void) {
    this.#instanceId = instanceId;
    this.#host = host;
    this.#onFinished = onFinished;
  }

  /** Call this before the disks get the writes. False: they cannot begin, because no relay logs them. */
  announce(writes: ReadonlyMap<string, BlockWrite>): boolean {
    const { relay } = this;
    for (const [name, { index }] of writes) {
      const blocks = this.announced.get(name);
      if (blocks === undefined || blocks.has(index)) continue;
      if (relay?.isAlive !== true) return false;
      // The log has it before the clock goes on, so no crash comes in between.
      relay
        .use((running) => running.findLog(name))
        ?.announce(rangeOfBlock(index))
        .catch(() => relay.kill());
      blocks.add(index);
    }
    return true;
  }

  /** The keys are the names of the disks. */
  forward(writes: ReadonlyMap<string, BlockWrite>): void {
    for (const [name, write] of writes) if (this.epochs.has(name)) this.#open.set(name, write);
    if (this.#open.size === 0) this.#onFinished();
    else this.#submit();
  }

  /** The jobs connect to it, and repeat their writes. */
  startRelay(settings: RelaySettings, directory: VmDirectory): MemoryRelay {
    this.relay?.kill();
    this.settings = settings;
    this.relay = new MemoryRelay(this.#host, this.#instanceId, settings, directory);
    this.#submit();
    return this.relay;
  }

  /** The writes that are open count as finished. */
  end(): void {
    this.epochs.clear();
    if (this.#open.size === 0) return;
    this.#open.clear();
    this.#onFinished();
  }

  #submit(): void {
    if (this.relay?.isAlive !== true) return;
    this.relay.use((relay) => {
      for (const [name, write] of [...this.#open]) relay.find(name)?.disk.submit(this.#describe(name, write));
    });
  }

  #describe(name: string, write: BlockWrite): MemoryWrite {
    const succeed = (): void => {
      if (this.#open.get(name) === write && this.#open.delete(name) && this.#open.size === 0) this.#onFinished();
    };
    return { ...write, ...rangeOfBlock(write.index), id: BigInt(this.#host.nextNumber()), succeed };
  }
}
