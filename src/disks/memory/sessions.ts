/** Copies and migrations send the messages of `copy-session.ts`. The data of a disk is its content as text. */
import { BlixardError } from "#base/errors.ts";
import type { SourceDisk } from "../protocol/catch-up.ts";
import { type CopiedDisk, type CopySession, openCopySession } from "../protocol/copy-session.ts";
import type { CopyRoute } from "#runtime/other-hosts.ts";
import type { Daemon } from "#runtime/simulated/daemon.ts";
import type { DiskFile } from "./host-files.ts";

export function openSession({ clock }: Daemon, route: CopyRoute, signal: AbortSignal): CopySession {
  const session = openCopySession(route, clock, signal);
  return {
    async ask(request, options) {
      try {
        return await session.ask(request, options);
      } finally {
        // An answer must not wake a daemon that was killed.
        await clock.delay(0);
      }
    },
    get transferredBytes() {
      return session.transferredBytes;
    },
    [Symbol.dispose]: () => session[Symbol.dispose](),
  };
}

export function describeFile(name: string, { sizeBytes, snapshots }: DiskFile): CopiedDisk {
  return { name, sizeBytes, tags: [...snapshots.keys()] };
}

export function sourceOf(name: string, file: DiskFile): SourceDisk {
  async function send(session: CopySession, target: string, tag?: string): Promise<void> {
    const state = tag === undefined ? file : file.snapshots.get(tag);
    if (state === undefined) throw new BlixardError("TOOL_FAILED", `disk ${name} has no snapshot ${tag}`);
    await sendContent(session, target, state.content);
  }
  return { ...describeFile(name, file), send };
}

export async function sendContent(session: CopySession, disk: string, content: number): Promise<void> {
  await session.ask({ kind: "write", disk, ranges: [] }, { data: Buffer.from(String(content)) });
}

export async function readContent(session: CopySession, disk: string): Promise<number> {
  const { data } = await session.ask({ kind: "hash", disk, offset: 0, length: 0, blockBytes: 512 });
  return Number(data.toString());
}
