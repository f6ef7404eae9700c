/** `vm cp` through the guest's agent. As with cp, a source goes into the target if that is a folder, or else becomes it. */
import { posix } from "node:path";
import { FileKind, GuestService } from "#gen/api/blixard/v1/guest_pb.ts";
import { BlixardError, causeChain } from "#base/errors.ts";
import { fromRpcError } from "#wire/rpc-error.ts";
import { flag } from "../command.ts";
import type { CommandContext } from "../context.ts";
import { exitCodes } from "../failure.ts";
import type { CliIo } from "../io.ts";
import { printable } from "../output/text.ts";
import { withSlashes } from "../local-files.ts";
import { nameOfCopy, pathInGuest } from "./copy-folder.ts";
import { type Download, downloadFiles, isLocalFolder } from "./download-files.ts";
import { uploadFiles } from "./upload-files.ts";

export const allLinksOption = flag(
  "Also copy links that lead out of a folder from the guest. Use it only for guests that you trust.",
);

export interface Copy {
  readonly vm: string;
  readonly user: string;
  /** Default: the main one. */
  readonly program?: string | undefined;
  readonly direction: "in" | "out";
  readonly sources: readonly string[];
  readonly target: string;
  readonly keepsAllLinks: boolean;
}

/** Resolves with the exit code. A file that is missing or may not be read does not keep the others from being copied. */
export async function copyByAgent({ node, io, signal }: CommandContext, copy: Copy): Promise<number> {
  const { vm, user, program = "", sources, target } = copy;
  const guests = node.client(GuestService);
  let exitCode: number = exitCodes.done;

  async function onFailure(path: string, message: string): Promise<void> {
    exitCode = exitCodes.yourFault;
    await io.stderr.write(`${printable(`error: ${path} was not copied: ${message}`)}\n`);
  }

  /** Undefined: it does not exist. */
  async function kindInGuest(path: string): Promise<FileKind | undefined> {
    const responses = guests.readFiles({ vm, user, program, path, depth: 0, withoutContent: true });
    const [first] = await Array.fromAsync(responses).catch((error: unknown) => {
      if (fromRpcError(error).code === "GUEST_FILE_NOT_FOUND") return [];
      throw error;
    });
    return first?.event.case === "entry" ? first.event.value.kind : undefined;
  }

  /** Among several sources, one that the guest or this machine refuses is only reported. */
  const failureOf = (source: string) => async (error: unknown) => {
    const failure = fromRpcError(error);
    const isAboutOne = ["GUEST_FILE_NOT_FOUND", "GUEST_REQUEST_FAILED", "FILE_UNUSABLE"].includes(failure.code);
    if (sources.length === 1 || !isAboutOne) throw error;
    await onFailure(source, causeChain(failure).join(": "));
  };

  if (copy.direction === "in") {
    const isFolder = (await kindInGuest(pathInGuest(target))) === FileKind.DIRECTORY;
    requireFolderIfNeeded(isFolder, copy);
    for (const source of sources) {
      const path = isFolder
        ? `${pathInGuest(target).replace(/\/$/, "")}/${nameOfCopy(withSlashes(source))}`
        : pathInGuest(target);
      await uploadFiles(guests, { vm, user, program, source, target: path, onFailure, signal }).catch(
        failureOf(source),
      );
    }
    return exitCode;
  }
  requireFolderIfNeeded(isLocalFolder(target), copy);
  for (const source of sources) {
    // The rest of a file that cannot be stored must not hold up the next one.
    using cleanUp = new DisposableStack();
    const call = cleanUp.adopt(new AbortController(), (each) => each.abort());
    const options = { signal: AbortSignal.any([signal, call.signal]), timeoutMs: 0 };
    const responses = guests.readFiles({ vm, user, program, path: pathInGuest(source), rawNames: true }, options);
    await downloadFiles(responses, downloadOf(copy, source, io, onFailure)).catch(failureOf(source));
  }
  return exitCode;
}

export function requireFolderIfNeeded(isFolder: boolean, { sources, target }: Copy): void {
  if (isFolder || sources.length === 1) return;
  throw new BlixardError("FILE_UNUSABLE", `${target} is not a folder`, {
    hint: "Copy several files into a folder that exists.",
  });
}

export function downloadOf(copy: Copy, source: string, io: CliIo, onFailure: Download["onFailure"]): Download {
  const warn = (path: string): Promise<void> => {
    const text = `warning: the link ${posix.join(source, path)} was left out, because it leads out of the copy. If you trust the guest, add --all-links.`;
    return io.stderr.write(`${printable(text)}\n`);
  };
  return {
    target: copy.target,
    stdout: io.stdout,
    signal: io.interrupted,
    name: nameOfCopy(source),
    onFailure: (path, message) => onFailure(posix.join(source, path), message),
    onOutsideLink: copy.keepsAllLinks ? undefined : warn,
  };
}
