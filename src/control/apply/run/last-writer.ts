/** Finds out whether somebody else has changed an object since an apply did. A rollback must not overwrite that. Pure. */
import { isMessage } from "@bufbuild/protobuf";
import { GroupSchema, type Release, ReleaseState } from "#gen/api/blixard/v1/group_pb.ts";
import { JobSchema } from "#gen/api/blixard/v1/job_pb.ts";
import type { EarlierRecord } from "#gen/store/blixard/store/v1/apply_pb.ts";
import { assignedOf } from "#kinds/declared/group/versions.ts";
import type { Kind, ObjectOf } from "#kinds/kind.ts";
import { applyIdsOf, type LastWriter, writerOf } from "#model/applied.ts";
import { forOlderPeers } from "#model/cluster/rolling-upgrade.ts";
import { lastWriterOfVm } from "#model/vm/vm-intent.ts";
import type { VmIntent } from "#model/vm/vm.ts";
import type { Authorship } from "./authorship.ts";

export type Stored = { readonly intent: VmIntent } | { readonly kind: Kind; readonly object: ObjectOf };

export function lastWriterOf(found: Stored): LastWriter {
  if ("intent" in found) return lastWriterOfVm(found.intent);
  return found.object.metadata.lastWriter ?? writerOf(found.object.metadata.created);
}

/** Returns the caller. Scaling a group, running a job and restarting a VM do not count. */
export function findOtherWriter(found: Stored, earlier: EarlierRecord, authorship: Authorship): string | undefined {
  if (earlier.lastWriter === undefined)
    return forOlderPeers("recordedApplies", inferOtherWriter(found, earlier, authorship));
  const writer = lastWriterOf(found);
  // The apply has not got as far as this object, or has only started or stopped it.
  const isUnchanged = writer.operationId === earlier.lastWriter.operationId;
  return isUnchanged || applyIdsOf(writer).some((id) => authorship.applyIds.includes(id)) ? undefined : writer.caller;
}

/** Release 0.2.0 has recorded no writers, so only the generations and the last operations can tell. */
function inferOtherWriter(found: Stored, earlier: EarlierRecord, authorship: Authorship): string | undefined {
  if ("intent" in found) {
    const { operations } = found.intent;
    const change = operations.find(({ kind }) => kind === "update" || kind === "create");
    const own = operations.findIndex((each) => authorship.includes(each));
    // An update replaces the update before it in the list, also that of the apply.
    const isUpdated = own === -1 && (found.intent.updateCount ?? 0) !== earlier.updateCount;
    const isLater =
      change !== undefined && !authorship.includes(change) && (isUpdated || operations.indexOf(change) < own);
    const isOther = found.intent.id !== earlier.object?.id && own === -1;
    return isLater || isOther ? (change?.caller ?? "") : undefined;
  }
  const { metadata } = found.object;
  if (metadata.id !== earlier.object?.id && !authorship.includes(metadata.created)) return metadata.created?.caller;
  // A run is the last change of its job too, but it has no generation of its own.
  const ownGenerations = isMessage(found.object, JobSchema) ? 1 : 0;
  if (metadata.generation <= earlier.generation + ownGenerations || authorship.includes(metadata.updated))
    return undefined;
  if (!isMessage(found.object, GroupSchema)) return metadata.updated?.caller;
  const { versions } = assignedOf(found.object);
  // The apply may have added no version, as when it has changed only the count.
  const known = versions.find(({ created }) => authorship.includes(created)) ?? earlier.version;
  const later = versions.filter(({ number, release }) => number > (known?.number ?? 0) && !hasFailed(release));
  return later.find(({ cause }) => cause === "update")?.created?.caller;
}

function hasFailed(release: Release | undefined): boolean {
  return release?.state === ReleaseState.FAILED || release?.state === ReleaseState.CANCELLED;
}
