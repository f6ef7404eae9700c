/** Copies a file or a folder of this machine into a guest, in one call. */
import type { Stats } from "node:fs";
import { lstat, open, readdir, readlink, stat } from "node:fs/promises";
import { join, posix } from "node:path";
import type { MessageInitShape } from "@bufbuild/protobuf";
import { timestampFromMs } from "@bufbuild/protobuf/wkt";
import type { Client } from "@connectrpc/connect";
import { BlixardError, messageOf } from "#base/errors.ts";
import { nameOfBytes } from "#base/file-names.ts";
import type { CheckedFolder } from "#process/path-folder.ts";
import { FileKind, type GuestService, type WriteFilesRequestSchema } from "#gen/api/blixard/v1/guest_pb.ts";
import { namesToWire } from "#wire/file-entry.ts";
import { openLocalFolder, permissionsOf, withSlashes } from "../local-files.ts";

export interface Upload {
  readonly vm: string;
  readonly user: string;
  /** Default: the main one. */
  readonly program?: string;
  /** A path on this machine. If it is a link, the link is followed. */
  readonly source: string;
  /** A path in the guest. */
  readonly target: string;
  /** Called for each path that is left out. */
  readonly onFailure: (path: string, message: string) => Promise<void>;
  readonly signal: AbortSignal;
}

type Request = MessageInitShape<typeof WriteFilesRequestSchema>;

/** Pieces stay below the size at which `bin/blixard` lets the C library map each buffer by itself. */
const PIECE_BYTES = 120 * 1024;

export async function uploadFiles(guests: Client<typeof GuestService>, upload: Upload): Promise<void> {
  const { vm, user, program = "", source, target, onFailure, signal } = upload;

  /** Undefined if it fails. */
  function attempt<T>(path: string, work: Promise<T>): Promise<T | undefined> {
    return work.catch(async (error: unknown) => {
      await onFailure(join(source, path), messageOf(error));
      return undefined;
    });
  }

  /** @param parent undefined for the source itself. Others may replace what is below it with links at any time */
  async function* send(path: string, facts: Stats | undefined, parent?: CheckedFolder): AsyncGenerator<Request> {
    if (facts === undefined) return;
    const local = path === "" ? source : `${source}/${path}`;
    const name = posix.basename(path);
    const names = namesToWire({ path, target: "" });
    const mode = permissionsOf(facts);
    if (facts.isDirectory()) {
      // Its owner must be able to fill it.
      yield { message: { case: "entry", value: { ...names, kind: FileKind.DIRECTORY, mode: mode | 0o700 } } };
      await using folder = await attempt(path, parent?.openFolder(name) ?? openLocalFolder(source));
      if (folder === undefined) return;
      const entries = folder.at(".", (each) => readdir(each, "buffer"));
      for (const entry of (await attempt(path, entries)) ?? []) {
        const child = posix.join(path, nameOfBytes(entry));
        const childFacts = folder.atBytes(nameOfBytes(entry), (each) => lstat(each));
        yield* send(child, await attempt(child, childFacts), folder);
      }
    } else if (facts.isSymbolicLink() && parent !== undefined) {
      const linkTarget = await attempt(
        path,
        parent
          .atBytes(name, (each) => readlink(each, "buffer"))
          .then(nameOfBytes)
          .then(withSlashes),
      );
      if (linkTarget === undefined) return;
      yield {
        message: { case: "entry", value: { ...namesToWire({ path, target: linkTarget }), kind: FileKind.LINK } },
      };
    } else if (facts.isFile() || path === "") {
      await using file = await attempt(path, parent?.openFile(name) ?? open(source));
      if (file === undefined) return;
      const time = facts.isFile() && { modifyTime: timestampFromMs(Math.floor(facts.mtimeMs)) };
      yield {
        message: { case: "entry", value: { ...names, ...time, mode } },
      };
      const content = file.createReadStream({ highWaterMark: PIECE_BYTES, autoClose: false });
      try {
        for await (const value of content) {
          yield { message: { case: "data", value: value as Buffer } };
        }
      } catch (cause) {
        // A call that fails throws its own error into this generator.
        if (cause !== content.errored) throw cause;
        if (parent === undefined)
          throw new BlixardError("FILE_UNUSABLE", `${local} cannot be read`, {
            cause,
            hint: "Check the file and its disk.",
          });
        await onFailure(local, messageOf(cause));
        yield { message: { case: "cancelFile", value: true } };
        return;
      }
      yield { message: { case: "endOfFile", value: true } };
    } else await onFailure(local, "devices, pipes and sockets are not copied");
  }

  async function* requests(): AsyncGenerator<Request> {
    yield { message: { case: "start", value: { vm, user, program, path: target, keepModes: true, keepGoing: true } } };
    yield* send("", await attempt("", stat(source)));
  }

  const { failures } = await guests.writeFiles(requests(), { signal, timeoutMs: 0 });
  for (const { path, message } of failures) await onFailure(join(source, path), message);
}
