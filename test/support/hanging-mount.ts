/** A FUSE file system that hangs: at once, or after it has answered all until somebody makes a folder. It needs root. */
import { constants, readSync, writeSync } from "node:fs";
import { mkdir, open } from "node:fs/promises";
import { systemCodeOf } from "#base/system-error.ts";
import { runCommand } from "#process/run.ts";
import { runCommandOrThrow } from "#process/tool-failure.ts";
import { DEADLINE_MS } from "./wait-for.ts";

const OPCODES = { lookup: 1, mkdir: 9, init: 26 };
const ERRORS = { missing: -2, unsupported: -38 };
const REPLY_HEADER_BYTES = 16;
/** These are the major and minor version, the readahead, the flags, the limits of the queue, and the largest write. */
const INIT_REPLY = Buffer.from(new Uint32Array([7, 22, 0, 0, 0, 4096]).buffer);
const POLL_MS = 5;

export async function mountHanging(path: string, from: "at once" | "when it makes a folder") {
  await mkdir(path);
  await using stack = new AsyncDisposableStack();
  stack.defer(
    async () => void (await runCommand({ command: "/bin/umount", args: ["--lazy", path], timeoutMs: DEADLINE_MS })),
  );
  // A request without an answer waits until this descriptor is closed.
  const { fd } = stack.use(await open("/dev/fuse", constants.O_RDWR | constants.O_NONBLOCK));
  const args = ["-i", "-t", "fuse", "-o", "fd=3,rootmode=40000,user_id=0,group_id=0", "silent", path];
  await runCommandOrThrow({ command: "/bin/mount", args, extra: [fd], timeoutMs: DEADLINE_MS });
  let hangs = from === "at once";
  const request = Buffer.alloc(2 ** 16);
  stack.use(
    setInterval(() => {
      if (hangs || !readRequest(fd, request)) return;
      hangs = request.readUInt32LE(4) === OPCODES.mkdir;
      if (!hangs) writeSync(fd, replyTo(request));
    }, POLL_MS),
  );
  const mounted = stack.move();
  return { hangs: () => hangs, [Symbol.asyncDispose]: () => mounted.disposeAsync() };
}

function readRequest(fd: number, request: Buffer): boolean {
  try {
    return readSync(fd, request) > 0;
  } catch (error) {
    if (systemCodeOf(error) !== "EAGAIN") throw error;
    return false;
  }
}

function replyTo(request: Buffer): Buffer {
  const opcode = request.readUInt32LE(4);
  const isInit = opcode === OPCODES.init;
  const reply = Buffer.concat([Buffer.alloc(REPLY_HEADER_BYTES), ...(isInit ? [INIT_REPLY] : [])]);
  reply.writeUInt32LE(reply.length, 0);
  if (!isInit) reply.writeInt32LE(opcode === OPCODES.lookup ? ERRORS.missing : ERRORS.unsupported, 4);
  reply.writeBigUInt64LE(request.readBigUInt64LE(8), 8);
  return reply;
}
