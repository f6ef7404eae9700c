/** Checks targets, and keeps the store's copy of their lists up to date. Any server does this. */
import { create, isMessage } from "@bufbuild/protobuf";
import type { Backup } from "#gen/api/blixard/v1/backup_pb.ts";
import {
  type BackupTarget,
  type BackupTargetSpec,
  BackupTargetSpecSchema,
  BackupTargetStatusSchema,
} from "#gen/api/blixard/v1/backup_target_pb.ts";
import { forEachConcurrently } from "#base/concurrency.ts";
import { BlixardError, causeChain, toBlixardError } from "#base/errors.ts";
import { createSlots, type Slots } from "#base/slots.ts";
import { unlessAborted, withDeadline } from "#base/waiting.ts";
import { accessOf } from "#kinds/declared/backup/backup-target.ts";
import { backupOf } from "#kinds/declared/backup/backup-records.ts";
import type { ObjectOf } from "#kinds/kind.ts";
import { projectKind } from "#kinds/declared/project.ts";
import { hasRole } from "#model/access/principal.ts";
import { BACKUP_ID, type BackupSummary, type Claimant, type TargetAccess } from "#model/backup/archive.ts";
import { projectNotFound } from "#model/not-found.ts";
import { roomOf } from "#store/cache/check-quota.ts";
import { readBack } from "#store/cache/read-back.ts";
import type { StoreView } from "#store/cache/store-view.ts";
import type { Listing } from "#store/repositories/backup-repository.ts";
import { timeToMessage } from "#wire/common-codec.ts";
import { isServer } from "../access/node-rights.ts";
import type { CheckedRequest, ObjectCheck } from "../objects/object-admission.ts";
import type { BackupEnvironment } from "./backup-environment.ts";

export type Target = ObjectOf<BackupTarget>;

export interface BackupCatalog {
  /** Opens a new or changed target from every node. Only a new one is created if it is empty. */
  readonly checkTarget: ObjectCheck;
  /** A problem with the target becomes its status. Calls at the same time share the work. @throws BlixardError STORE_* */
  refresh(target: Target, signal: AbortSignal): Promise<void>;
}

/** A check must end before its call times out. */
const CHECK_TIMEOUT_MS = 25_000;
const MAXIMUM_CHECKS = 256;
const LISTING_TIMEOUT_MS = 1_800_000;
/** The store lists at most this many backups of each target. */
export const MAXIMUM_BACKUPS = 50_000;
/** The record of a backup with its key, if every name is as long as it can be. */
const MAXIMUM_RECORD_BYTES = 1030;
const MAXIMUM_UNREADABLE = 10;
const MAXIMUM_TEXT_LENGTH = 512;

/** @param stopped ends listings, which other callers may share */
export function createBackupCatalog(environment: BackupEnvironment, stopped: AbortSignal): BackupCatalog {
  const { archive, cache, clock, clusterId, repository } = environment;
  const refreshes = new Map<string, Promise<void>>();
  /** The lists of a project are stored one at a time, because each may take the room that its quota leaves. */
  const writers = new Map<string, Slots>();

  function claimOf(
    spec: BackupTargetSpec,
    project: string,
    rights: Pick<Claimant, "mayAdopt" | "mayTakeOver">,
  ): TargetAccess {
    const projectId = cache.snapshot().object(projectKind, project, project)?.metadata.id;
    if (projectId === undefined) throw projectNotFound(project);
    return { ...accessOf(spec, project), claimant: { clusterId, projectId, ...rights } };
  }

  async function read({ metadata, spec }: Target): Promise<Listing> {
    const place = { project: metadata.project, target: metadata.name, targetId: metadata.id, clusterId };
    try {
      const list = await withDeadline(clock, LISTING_TIMEOUT_MS, stopped, (signal) =>
        archive.list(claimOf(spec, metadata.project, { mayAdopt: true }), { signal }),
      );
      const { valid = [], invalid: strange = [] } = Object.groupBy(list.backups, (each) =>
        isPlausible(each) ? "valid" : "invalid",
      );
      const unreadable = [
        // Only the newest ones are kept, because a restore must know of them.
        ...list.unreadable.toReversed().map(({ id, reason }) => `${id} cannot be read: ${reason}`),
        ...strange.map(({ id }) => `${id} has an invalid description`),
      ];
      return {
        backups: valid.map((summary) => backupOf(summary, place)),
        status: create(BackupTargetStatusSchema, {
          readTime: timeToMessage(clock.now()),
          unreadable: unreadable.slice(0, MAXIMUM_UNREADABLE).map((text) => text.slice(0, MAXIMUM_TEXT_LENGTH)),
        }),
      };
    } catch (error) {
      stopped.throwIfAborted();
      const known = cache.snapshot().backups.listings.get(metadata.id) ?? create(BackupTargetStatusSchema);
      const problem = causeChain(error).join(": ").slice(0, MAXIMUM_TEXT_LENGTH);
      return { backups: undefined, status: { ...known, problem } };
    }
  }

  async function check(spec: BackupTargetSpec, request: CheckedRequest, signal: AbortSignal): Promise<void> {
    const { project, isNew, principal } = request;
    // A key and the credentials of a bucket prove a right to the backups. The name of a folder proves nothing.
    const hasProof = !spec.noEncryption || !spec.url.startsWith("/");
    const isAdmin = principal === undefined || hasRole(principal, "admin");
    const rights = { mayAdopt: hasProof || isAdmin, mayTakeOver: isAdmin };
    if (isNew) await archive.prepare(claimOf(spec, project, rights), { signal });
    const nodes = cache.snapshot().nodes();
    const unchecked = nodes.filter(({ id, alive }) => alive && !(isNew && id === environment.nodeId));
    // More nodes would not be done in time. The others report a problem with their first backup.
    await forEachConcurrently(unchecked.slice(0, MAXIMUM_CHECKS), MAXIMUM_CHECKS, async ({ id }) => {
      // An agent gets secrets only with a backup of its own VMs. It can find a folder without them.
      const isTrusted = isServer(cache.snapshot(), id, clock.now());
      if (!isTrusted && !spec.url.startsWith("/")) return;
      const sent = isTrusted ? spec : { ...spec, key: "", noEncryption: true };
      try {
        await environment.nodes(id).checkTarget(sent, project, signal);
      } catch (cause) {
        signal.throwIfAborted();
        const { code, hint } = toBlixardError(cause);
        if (code === "BACKUP_KEY_WRONG" && sent.key !== spec.key) return;
        // A node that is away says nothing about the target.
        if (!code.startsWith("BACKUP_")) return;
        throw new BlixardError(code, `node ${id} cannot use the target`, {
          cause,
          hint: isNew && code === "BACKUP_TARGET_UNAVAILABLE" && spec.url.startsWith("/") ? SHARE_THE_FOLDER : hint,
        });
      }
    });
  }

  async function refresh(target: Target): Promise<void> {
    try {
      const { project, id: targetId } = target.metadata;
      const store = await repository.beginListing({ project, targetId }, { signal: stopped });
      const listing = await read(target);
      await writers
        .getOrInsertComputed(project, () => createSlots(1))
        .run(stopped, async () => {
          const revision = await store(planListing(cache.snapshot(), target, listing));
          await readBack(cache, clock, revision, stopped);
        });
    } finally {
      refreshes.delete(target.metadata.id);
    }
  }

  return {
    async checkTarget(spec, request) {
      if (!isMessage(spec, BackupTargetSpecSchema)) return;
      const { project, before, signal: cancelled } = request;
      // Only a write shows a wrong encryption. Other changes must also work with credentials that can only read.
      const mustWrite =
        isMessage(before, BackupTargetSpecSchema) &&
        (before.sse !== spec.sse || before.sseKmsKeyId !== spec.sseKmsKeyId);
      const checkAll = async (signal: AbortSignal): Promise<void> => {
        await check(spec, request, signal);
        if (mustWrite) await archive.tryWriting(accessOf(spec, project), { signal });
      };
      await withDeadline(clock, CHECK_TIMEOUT_MS, cancelled, (signal) =>
        checkAll(signal).catch((error: unknown) => {
          if (!signal.aborted || cancelled?.aborted === true) throw error;
          throw new BlixardError("BACKUP_TARGET_UNAVAILABLE", `the target ${spec.url} does not answer`, {
            hint: "Check its address, and that every node can reach it.",
          });
        }),
      );
    },
    refresh: (target, signal) =>
      unlessAborted(
        refreshes.getOrInsertComputed(target.metadata.id, () => refresh(target)),
        signal,
      ),
  };
}

const SHARE_THE_FOLDER = "Each node writes the backups of its VMs. Mount the same folder on every node, or use S3.";

/**
 * The owner of a bucket must not be able to fill the store, so further backups are listed only while the quota has room.
 * A target with too many loses the oldest from its list, but none of this project: an operator could displace them.
 * @param listing with the newest backup first
 */
function planListing(view: StoreView, target: Target, listing: Listing): Listing {
  const { project, id: targetId } = target.metadata;
  const { backups: found = [], status } = listing;
  const isStored = ({ id }: Backup): boolean => view.backups.inTargets.get(targetId)?.has(id) === true;
  const freeRecords = Math.floor(roomOf(view, project, "recordBytes") / MAXIMUM_RECORD_BYTES);
  const aboveQuota = new Set(found.filter((backup) => !isStored(backup)).slice(freeRecords));
  const withinQuota = found.filter((backup) => !aboveQuota.has(backup));
  const tooMany = new Set(withinQuota.slice(MAXIMUM_BACKUPS).filter((backup) => backup.foreign || !isStored(backup)));
  const omitted = found.find((backup) => aboveQuota.has(backup) || tooMany.has(backup));
  if (omitted === undefined) return listing;
  const reason = aboveQuota.size > 0 ? "the project has reached its --max-records" : "the target has too many";
  const omission = `${omitted.id} and older ones may not be listed, because ${reason}`;
  return {
    backups: withinQuota.filter((backup) => !tooMany.has(backup)),
    status: { ...status, unreadable: [omission, ...status.unreadable] },
  };
}

/** Everyone who can write to the target chooses these values. */
function isPlausible(summary: BackupSummary): boolean {
  const { id, clusterId, project, vmId, vmName, policy, policyId, series = "", timeMs, addedBytes, parts } = summary;
  const sizes = parts.map(({ sizeBytes }) => sizeBytes);
  const numbers = [Math.round(timeMs), addedBytes, ...sizes, sizes.reduce((sum, size) => sum + size, 0)];
  return (
    BACKUP_ID.test(id) &&
    /^[a-z0-9-]{0,36}$/.test(policyId) &&
    /^[0-9a-f]{0,16}$/.test(series) &&
    [clusterId, project, vmId, vmName, policy].every((text) => /^[a-z0-9-]{0,63}$/.test(text)) &&
    numbers.every((number) => Number.isSafeInteger(number) && number >= 0) &&
    timeMs < Date.UTC(9999, 0)
  );
}
