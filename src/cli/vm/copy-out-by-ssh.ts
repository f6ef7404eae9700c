/**
 * `vm cp` out of a guest without the agent. The guest sends one tar stream for each source, and this process stores it.
 * This machine's tar and scp would write through links that an earlier copy has brought.
 */
import { create } from "@bufbuild/protobuf";
import { timestampFromMs } from "@bufbuild/protobuf/wkt";
import { FileEntrySchema, FileFailureSchema, FileKind } from "#gen/api/blixard/v1/guest_pb.ts";
import { BlixardError, causeChain, toBlixardError } from "#base/errors.ts";
import { type ByteReader, createByteReader, remainingOf } from "#image/formats/byte-reader.ts";
import { readTar } from "#image/formats/tar-reader.ts";
import { spawnProcess } from "#process/spawn.ts";
import type { CommandContext } from "../context.ts";
import { exitCodes } from "../failure.ts";
import { printable } from "../output/text.ts";
import { type Copy, downloadOf, requireFolderIfNeeded } from "./copy-by-agent.ts";
import { guestCommand, quotedGuestPath } from "./copy-folder.ts";
import { type DownloadEvent, downloadFiles, isLocalFolder } from "./download-files.ts";

type Events = AsyncGenerator<{ readonly event: DownloadEvent }>;

/** The first line says what follows. A file is sent as `./NAME`, and the content of a folder below `.`. */
const SEND = [
  'if [ ! -e "$source" ]; then echo "$source: no such file or folder" >&2; exit 1; fi',
  'if ! command -v tar >/dev/null; then [ -d "$source" ] && echo "the guest needs tar to send a folder" >&2 && exit 1; echo data; exec cat "$source"; fi',
  'if [ -d "$source" ]; then echo tree; exec tar -C "$source" -cf - .; fi',
  'if [ ! -f "$source" ] || [ ! -s "$source" ]; then echo data; exec cat "$source"; fi',
  'echo file; exec tar -C "$(dirname "$source")" -chf - "./$(basename "$source")"',
];
const FORM_BYTES = "tree\n".length;
const kinds: Readonly<Record<string, FileKind>> = {
  0: FileKind.FILE,
  1: FileKind.FILE,
  2: FileKind.LINK,
  5: FileKind.DIRECTORY,
};

/** Resolves with the exit code, which is that of ssh if it fails. @param options of ssh */
export async function copyOutBySsh(
  { io, signal }: Pick<CommandContext, "io" | "signal">,
  copy: Copy,
  options: readonly string[],
): Promise<number> {
  requireFolderIfNeeded(isLocalFolder(copy.target), copy);
  let exitCode: number = exitCodes.done;

  async function onFailure(path: string, message: string): Promise<void> {
    exitCode ||= exitCodes.yourFault;
    await io.stderr.write(`${printable(`error: ${path} was not copied: ${message}`)}\n`);
  }

  for (const source of copy.sources) {
    const command = guestCommand([`source=${quotedGuestPath(source)}`, ...SEND]);
    // The shell finds ssh, and reports if it is missing.
    const args = ["-c", 'exec ssh -T "$@"', "blixard", ...options, "--", copy.vm, command];
    const ssh = await spawnProcess({ command: "/bin/sh", args, environment: io.environment, stdout: "pipe" });
    const reader = createByteReader(ssh.stdout as AsyncIterable<Buffer>, signal);
    const hasSucceeded = async (): Promise<boolean> => (await ssh.exited).code === 0;
    try {
      await downloadFiles(readEvents(reader, hasSucceeded), downloadOf(copy, source, io, onFailure));
      if (await hasSucceeded()) continue;
      exitCode = (await ssh.exited).code ?? exitCodes.yourFault;
      await onFailure(source, ssh.stderrTail().trim().split(/\r?\n/).join("; ") || "ssh has failed");
    } catch (error) {
      const { code } = toBlixardError(error);
      if (code === "FILE_UNUSABLE" && copy.sources.length > 1) {
        await onFailure(source, causeChain(error).join(": "));
        continue;
      }
      if (code !== "IMAGE_INVALID") throw error;
      throw new BlixardError("GUEST_REQUEST_FAILED", `the copy of ${source} is incomplete`, {
        cause: ssh.stderrTail().trim() || undefined,
        hint: "Check that the guest runs, and try again.",
      });
    } finally {
      ssh.kill("SIGTERM");
      reader[Symbol.dispose]();
    }
  }
  return exitCode;
}

async function* readEvents(reader: ByteReader, hasSucceeded: () => Promise<boolean>): Events {
  const form = (await reader.peek(FORM_BYTES)).toString("latin1", 0, FORM_BYTES);
  if (form === "") return;
  for (let rest = form.length; rest > 0;) rest -= (await reader.read(rest))?.length ?? rest;
  if (form === "tree\n" || form === "file\n") yield* readArchive(reader, form === "file\n");
  else if (form === "data\n") {
    yield { event: { case: "entry", value: create(FileEntrySchema, { kind: FileKind.FILE }) } };
    for await (const value of remainingOf(reader)) yield { event: { case: "data", value } };
  } else {
    throw new BlixardError("GUEST_REQUEST_FAILED", "the guest has sent something other than files", {
      hint: "Check that the user's shell in the guest prints nothing when it starts.",
    });
  }
  // A single file that may be incomplete must not replace one that exists.
  if (form !== "tree\n" && !(await hasSucceeded()))
    yield { event: { case: "failure", value: create(FileFailureSchema, { message: "it is incomplete" }) } };
}

async function* readArchive(reader: ByteReader, isOneFile: boolean): Events {
  const pathOf = (name: string): string => (isOneFile ? "" : name.replace(/^\.(?:\/|$)/, "").replace(/\/$/, ""));
  for await (const { name, linkName, type, mode, modifiedSeconds, regions, content } of readTar(reader)) {
    const kind = (regions === undefined ? kinds[type] : undefined) ?? FileKind.OTHER;
    const modifyTime = timestampFromMs(modifiedSeconds * 1000);
    const value = create(FileEntrySchema, { path: pathOf(name), kind, mode, modifyTime, target: linkName });
    yield { event: { case: "entry", value } };
    if (type === "1") yield { event: { case: "again", value: pathOf(linkName) } };
    for await (const piece of content) yield { event: { case: "data", value: piece } };
  }
}
