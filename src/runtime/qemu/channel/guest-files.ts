/** Reads and writes files in a guest. guest/agent/files.c is the other end. */
import { constants } from "node:fs";
import { BlixardError } from "#base/errors.ts";
import { nameOfBytes } from "#base/file-names.ts";
import type { GuestFileInfo, GuestFiles } from "../../guest-channel.ts";
import type { AgentStream } from "./agent-stream.ts";
import { interrupted } from "./channel-errors.ts";
import { encodeNumber } from "./frames.ts";
import { type OpenStream, requireSuccess, subjectsOf, wordsForProgram } from "./guest-commands.ts";

type Entry = GuestFileInfo & { readonly name: string };

const PERMISSIONS = 0o7777;
const WORDS_OF_ENTRY = 5;
/** A name, a link's target and three numbers. */
const MAXIMUM_ENTRY_LENGTH = 8 * 1024;

export function createGuestFiles(open: OpenStream, user = "", program?: string): GuestFiles {
  async function begin(operation: string, path: string, words: string[], signal: AbortSignal): Promise<AgentStream> {
    const subjects = { file: path.toWellFormed(), ...subjectsOf(user, program) };
    return open(
      { kind: "process", words: [...wordsForProgram(program), "file", operation, user, path, ...words], subjects },
      signal,
    );
  }

  const finish = (stream: AgentStream): Promise<void> => requireSuccess(stream, "the guest's process for the file");

  async function* read(operation: string, path: string, signal: AbortSignal): AsyncGenerator<Buffer> {
    const stream = await begin(operation, path, [""], signal);
    try {
      yield* stream.output as AsyncIterable<Buffer>;
      await finish(stream);
    } finally {
      stream.close(interrupted("the transfer was cancelled"));
    }
  }

  return {
    read: (path, signal) => read("read", path, signal),
    async write(path, content, { mode, keepsMode, modifiedTimeMs }, signal) {
      const time = modifiedTimeMs === undefined ? "" : String(Math.max(0, Math.floor(modifiedTimeMs)));
      const rest = keepsMode === true ? [time, "keep-mode"] : time === "" ? [] : [time];
      const permissions = mode === undefined ? "" : String(mode & PERMISSIONS);
      const stream = await begin("write", path, [permissions, ...rest], signal);
      // The path may lead to /dev/stdout, which would block if nobody read it.
      for (const output of [stream.output, stream.errorOutput]) output.resume();
      sendContent(stream, content).catch((error: unknown) => stream.close(error));
      await finish(stream);
    },
    async stat(path, signal) {
      for await (const { name: _, ...info } of parseEntries(read("stat", path, signal))) return info;
      throw malformed();
    },
    list: (path, signal) => parseEntries(read("list", path, signal)),
    makeDirectory: async (path, mode, signal) =>
      finish(await begin("mkdir", path, [String(mode & PERMISSIONS)], signal)),
    makeLink: async (path, target, signal) => finish(await begin("link", path, [target], signal)),
  };
}

/** Each piece begins with its length. Only an empty one lets the guest replace the file. */
async function sendContent(stream: AgentStream, content: AsyncIterable<Uint8Array>): Promise<void> {
  for await (const piece of content) {
    if (stream.failure !== undefined) return;
    if (piece.length === 0) continue;
    stream.input.write(encodeNumber(piece.length));
    await new Promise((resolve) => stream.input.write(piece, resolve));
  }
  stream.input.end(encodeNumber(0));
}

async function* parseEntries(output: AsyncIterable<Buffer>): AsyncGenerator<Entry> {
  let rest = "";
  for await (const chunk of output) {
    const words = (rest + chunk.toString("latin1")).split("\0");
    let at = 0;
    for (; at + WORDS_OF_ENTRY < words.length; at += WORDS_OF_ENTRY) {
      yield parseEntry(words.slice(at, at + WORDS_OF_ENTRY));
    }
    rest = words.slice(at).join("\0");
    if (rest.length > MAXIMUM_ENTRY_LENGTH) throw malformed();
  }
  if (rest !== "") throw malformed();
}

const kinds: Readonly<Record<number, GuestFileInfo["kind"]>> = {
  [constants.S_IFREG]: "file",
  [constants.S_IFDIR]: "directory",
  [constants.S_IFLNK]: "link",
};

/** Each character of the words is one byte. */
function parseEntry([name = "", mode = "", size = "", modified = "", target = ""]: readonly string[]): Entry {
  // A caller that copies a directory joins the name with a path of its own.
  if (/^\.{0,2}$|\//.test(name) || ![mode, size, modified].every((text) => /^\d{1,20}$/.test(text))) throw malformed();
  const kind = kinds[Number(mode) & constants.S_IFMT] ?? "other";
  const nameOf = (word: string): string => nameOfBytes(Buffer.from(word, "latin1"));
  return {
    name: nameOf(name),
    kind,
    mode: Number(mode) & PERMISSIONS,
    sizeBytes: Math.min(Number(size), Number.MAX_SAFE_INTEGER),
    // The end of the year 9999, where timestamps end.
    modifiedTimeMs: Math.min(Number(modified), Date.UTC(9999, 11, 31)),
    target: kind === "link" ? nameOf(target) : undefined,
    ...(mode === "0" && { problem: "the guest cannot examine it; `ls -l` there says why" }),
  };
}

function malformed(): BlixardError {
  return new BlixardError("GUEST_REQUEST_FAILED", "the guest has sent an invalid description of a file");
}
