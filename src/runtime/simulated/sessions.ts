/** Copies and migrations send the messages of `qemu/copy/copy-session.ts`. The data of a disk is its content as text. */
import { type Duplex, duplexPair } from "node:stream";
import { type CopySession, openCopySession, serveCopySession } from "../qemu/copy/copy-session.ts";
import type { CopyRoute } from "../runtime.ts";
import type { Daemon } from "./daemon.ts";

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

/** Returns the caller's end of the connection. */
export function serveSession(answer: Parameters<typeof serveCopySession>[1]): Duplex {
  const [far, near] = duplexPair();
  far.on("error", () => undefined).once("close", () => near.destroy());
  near.once("close", () => far.destroy());
  serveCopySession(near, answer).catch(() => near.destroy());
  return far;
}

export async function sendContent(session: CopySession, disk: string, content: number): Promise<void> {
  await session.ask({ kind: "write", disk, ranges: [] }, { data: Buffer.from(String(content)) });
}

export async function readContent(session: CopySession, disk: string): Promise<number> {
  const { data } = await session.ask({ kind: "hash", disk, offset: 0, length: 0, blockBytes: 512 });
  return Number(data.toString());
}
