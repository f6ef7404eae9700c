/** Keeps what a server has reported about a lost quorum. The file exists only until the end of that loss is reported. */
import { readFile, rm } from "node:fs/promises";
import { join } from "node:path";
import { fromJsonString, toJsonString } from "@bufbuild/protobuf";
import { unlessThrown } from "#base/errors.ts";
import type { QuorumMemo } from "#control/notifier/quorum-watch.ts";
import { QuorumNoticesSchema } from "#gen/store/blixard/store/v1/notifier_pb.ts";
import { replaceDurableFile } from "#process/durable-file.ts";

export function createQuorumMemo(dataDir: string): QuorumMemo {
  const path = join(dataDir, "quorum-notices.json");
  return {
    // A file that cannot be read costs one message, and must not prevent the later ones.
    async read() {
      const text = await readFile(path, "utf8").catch(() => "");
      return unlessThrown(() => fromJsonString(QuorumNoticesSchema, text, { ignoreUnknownFields: true }));
    },
    write: (notices) =>
      notices === undefined
        ? rm(path, { force: true })
        : replaceDurableFile(path, toJsonString(QuorumNoticesSchema, notices)),
  };
}
