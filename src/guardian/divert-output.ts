/**
 * Takes the lines of some programs out of a guest's output, and gives them to the logs of other VMs. The guest begins each
 * line of a program with its name, as `model/log/log-entries.ts` reads it.
 */
import { once } from "node:events";
import { PassThrough, Writable } from "node:stream";
import type { Diversion } from "./protocol.ts";
import type { LendHub } from "./serial-hub.ts";

export interface Diversions {
  /** Returns the rest of the output. All diversions end with it. */
  filter(blocks: AsyncIterable<Buffer>): AsyncGenerator<Buffer>;
  /** Resolves when the others have ended, and their logs are complete. */
  set(wanted: readonly Diversion[]): Promise<void>;
}

interface Target {
  readonly prefix: Buffer;
  readonly output: PassThrough;
  readonly close: () => Promise<void>;
}

const MARK = 0x1c;
const NEWLINE = 0x0a;

export function createDiversions(lendHub: LendHub, instanceId: string): Diversions {
  const targets = new Map<string, Target>();
  let hasEnded = false;
  /** The last block has ended within a line of this target, or with what may be the beginning of a prefix. */
  let within: Target | undefined;
  let begun: Buffer = Buffer.alloc(0);

  async function open(diversion: Diversion): Promise<Target> {
    using lease = new DisposableStack();
    const hub = await lendHub(diversion, lease);
    hub.setCapacity(diversion.logBytes);
    const output = new PassThrough();
    const noInput = new Writable({ write: (_data, _encoding, done) => done() });
    const attached = hub.attachGuest(`${instanceId}-${diversion.program}`, { blocks: output, close() {} }, noInput);
    const lent = lease.move();
    return {
      prefix: Buffer.concat([Buffer.of(MARK), Buffer.from(`${diversion.program} | `)]),
      output,
      async close() {
        output.end();
        attached.detach();
        await attached.drained.finally(() => lent.dispose());
      },
    };
  }

  async function set(wanted: readonly Diversion[]): Promise<void> {
    for (const each of wanted) if (!targets.has(each.program)) targets.set(each.program, await open(each));
    const others = [...targets].filter(([name]) => hasEnded || !wanted.some(({ program }) => program === name));
    for (const [name] of others) targets.delete(name);
    await Promise.all(others.map(([, target]) => target.close()));
  }

  /** Returns what stays of the block. */
  async function divert(block: Buffer): Promise<Buffer> {
    let rest = Buffer.concat([begun, block]);
    begun = Buffer.alloc(0);
    const staying: Buffer[] = [];
    while (rest.length > 0) {
      const length = within === undefined ? rest.indexOf(MARK) : rest.indexOf(NEWLINE) + 1 || -1;
      const piece = rest.subarray(0, length < 0 ? rest.length : length);
      rest = rest.subarray(piece.length);
      if (within === undefined) staying.push(piece);
      else await write(within, piece);
      if (length < 0) break;
      if (within !== undefined) {
        within = undefined;
        continue;
      }
      const start = rest;
      within = targets
        .values()
        .find(({ prefix }) => prefix.subarray(0, start.length).equals(start.subarray(0, prefix.length)));
      if (within !== undefined && rest.length < within.prefix.length) {
        [begun, within] = [rest, undefined];
        break;
      }
      if (within === undefined) staying.push(rest.subarray(0, 1));
      rest = rest.subarray(within?.prefix.length ?? 1);
    }
    return Buffer.concat(staying);
  }

  return {
    set,
    async *filter(blocks) {
      try {
        for await (const block of blocks) {
          const isPlain = targets.size === 0 && within === undefined && begun.length === 0;
          const rest = isPlain ? block : await divert(block);
          if (rest.length > 0) yield rest;
        }
        if (begun.length > 0) yield begun;
      } finally {
        hasEnded = true;
        await set([]);
      }
    },
  };
}

/** The guest waits for the other log as it does for its own. */
async function write({ output }: Target, data: Buffer): Promise<void> {
  if (output.writableEnded || output.write(data)) return;
  const waiting = new AbortController();
  const events = ["drain", "finish"].map((name) => once(output, name, { signal: waiting.signal }));
  await Promise.any(events).finally(() => waiting.abort());
}
