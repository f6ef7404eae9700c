/** Converts a VM to the API's message. */
import { create } from "@bufbuild/protobuf";
import {
  ProgramChangeSchema,
  type Vm as VmMessage,
  VmDiskCopySchema,
  VmMigrationSchema,
  VmMoveSchema,
  VmOperationSchema,
  VmSchema,
  VmVolumeSchema,
} from "#gen/api/blixard/v1/vm_pb.ts";
import { ChangeSchema, type Metadata, MetadataSchema } from "#gen/api/blixard/v1/object_pb.ts";
import type { TraceContext } from "#base/trace-context.ts";
import { olderDisksOf } from "#disks/rules/vm-disk-sets.ts";
import type { DiskVolume, VmDisk } from "#model/vm/vm-disk.ts";
import type { VmDiskCopy, VmMigration, VmMove } from "#model/vm/vm-placement.ts";
import type { Vm, VmIntent, VmOperation, VmRelease } from "#model/vm/vm.ts";
import { requestFieldName } from "#model/vm/vm-fields.ts";
import { withCommandsIn } from "#model/project.ts";
import { needsStop } from "#model/vm/vm-intent.ts";
import { differingSettings, findRootChange } from "#model/vm/vm-update.ts";
import { creationOf, statusWithHistory } from "#model/vm/vm-history.ts";
import { areVolumesSettled, effectiveSpecOf, isOwn, volumesOf, warningsOf } from "#disks/rules/vm-volumes.ts";
import { optionalTimeToMessage, timeToMessage, traceCodec } from "./common-codec.ts";
import { desiredVmStateCodec } from "./enum-codec.ts";
import { vmSpecToReply } from "./vm-spec-codec.ts";
import { vmStatusToMessage } from "./vm-status-codec.ts";
import { mapModel } from "./mapping.ts";
import { diskSetMapping } from "./disk-set-codec.ts";
import type { OlderKernel } from "#model/runtime-version.ts";
import { changeWithStart, hasSeveralPrograms, whyBoot } from "#model/vm/program-changes.ts";
import { type ProgramChange, stoppedProgramsOf, whyProgramsAreNotReady } from "#model/program-restart.ts";

/** Baggage belongs to its caller and is not shown to others. */
const trace = { toWire: (context: TraceContext) => traceCodec.toWire({ ...context, baggage: "" }) };

const operationToMessage = mapModel<VmOperation>().oneWayTo(VmOperationSchema, { trace });
const programChangeToMessage = mapModel<ProgramChange>().oneWayTo(ProgramChangeSchema);
const changeToMessage = mapModel<VmOperation>().oneWayTo(ChangeSchema, { trace });
const moveToMessage = mapModel<VmMove>().oneWayTo(VmMoveSchema, { trace });
const migrationToMessage = mapModel<VmMigration>().oneWayTo(VmMigrationSchema, { trace });
const volumeToMessage = mapModel<VmDisk & DiskVolume>().oneWayTo(VmVolumeSchema);
const diskCopyToMessage = mapModel<VmDiskCopy>().oneWayTo(VmDiskCopySchema, { nodeId: { property: "toNodeId" } });

export interface ShownVm extends Vm {
  /** Its lifetime ends then. */
  readonly expireTimeMs?: number | undefined;
  readonly olderKernel?: OlderKernel | undefined;
}

export function vmToMessage(vm: ShownVm): VmMessage {
  return Object.assign(listedVmToMessage(vm), { metadata: metadataOf(vm.intent) });
}

/** Omits the metadata, which repeats other fields and would make a list much larger. */
export function listedVmToMessage(vm: ShownVm): VmMessage {
  const { intent, placement, status } = vm;
  const effective = effectiveSpecOf(vm);
  const { move, migration, diskCopy, nextDiskCopy } = placement ?? {};
  const known = statusWithHistory({ intent, placement, status });
  const inProject = (text: string): string => withCommandsIn(intent.project, text);
  const current = { ...known, message: inProject(known.message), warnings: warningsOf(vm).map(inProject) };
  const isWaiting = status.state === "pending" && placement !== undefined;
  const shown = vmStatusToMessage(isWaiting ? { ...current, refusals: placement.refusals } : current);
  return create(VmSchema, {
    id: intent.id,
    project: intent.project,
    name: intent.name,
    spec: vmSpecToReply(intent.spec),
    desiredState: desiredVmStateCodec.toWire(intent.desiredState),
    generation: BigInt(intent.generation),
    createTime: timeToMessage(intent.createTimeMs),
    expireTime: optionalTimeToMessage(vm.expireTimeMs),
    olderKernel: vm.olderKernel,
    // The time is that of the last state that the node has reported, not that of its loss.
    status: status.state === "lost" ? { ...shown, stateTime: undefined } : shown,
    origin: intent.origin && trace.toWire(intent.origin),
    operations: intent.operations.map(operationToMessage),
    owner: intent.owner,
    lastMove: move && moveToMessage(move),
    imageDiskBytes: BigInt(intent.imageDiskBytes),
    migration: migration && migrationToMessage(migration),
    address: intent.networkAddress?.address ?? "",
    diskCopy: diskCopy && diskCopyToMessage(diskCopy),
    nextDiskCopy: nextDiskCopy?.state === "copying" ? diskCopyToMessage(nextDiskCopy) : undefined,
    olderDisks: olderDisksOf(placement).map(diskSetMapping.toWire),
    volumes: volumesOf(vm)
      .filter((disk) => !isOwn(disk))
      .map(({ volume, ...disk }) => volumeToMessage({ ...disk, ...volume })),
    effectiveDiskCopies: effective.diskCopies,
    secretNames: Object.keys(intent.secretVersions ?? {}),
    needsItsDisks: effective.onNodeLoss === "hold",
    pending: pendingToMessage(vm),
    release: intent.release && releaseToMessage(intent.release),
    volumesSettled: areVolumesSettled(vm),
    programsWaiting: whyProgramsAreNotReady(vm) ?? "",
    acceptsPrograms: vm.status.acceptsPlans === true,
    stoppedPrograms: [...stoppedProgramsOf(intent)],
  });
}

function metadataOf(intent: VmIntent): Metadata {
  const { id, name, project, spec, operations, updateCount = 0, appliedFrom = "" } = intent;
  const generation = intent.generation + updateCount;
  const creation = creationOf(intent);
  const created = changeToMessage(creation);
  const updated = changeToMessage(operations[0] ?? creation);
  return create(MetadataSchema, { id, name, project, generation, labels: spec.labels, created, updated, appliedFrom });
}

function pendingToMessage(vm: Vm) {
  const { intent, placement } = vm;
  const { pending } = intent;
  const staysUp = pending !== undefined && hasSeveralPrograms(intent, pending) && whyBoot(vm, pending) === undefined;
  return (
    pending && {
      spec: vmSpecToReply(pending.spec),
      fields: differingSettings(intent, pending).map(requestFieldName),
      newRootDisk: findRootChange(intent, pending) !== undefined,
      needsStop: needsStop({ intent, placement }),
      programs: staysUp ? programChangeToMessage(changeWithStart(intent, pending)) : undefined,
    }
  );
}

function releaseToMessage({ state, timeMs, reason, earlier }: VmRelease) {
  // For clients, a release begins with the start.
  if (state === "waiting") return undefined;
  return { state, time: timeToMessage(timeMs), reason, mayReturn: earlier !== undefined };
}

// A typical message has this size without its operations.
const BASE_BYTES = 490;
const OPERATION_BYTES = 200;

/** Estimates the size of the message in a list without creating it. It errs on the large side. */
export function estimateVmBytes({ intent, placement, status }: Vm): number {
  const { spec } = intent;
  let bytes = BASE_BYTES + intent.operations.length * OPERATION_BYTES;
  for (const text of Object.entries(spec.secrets).flat()) bytes += 8 + text.length;
  for (const term of [...spec.constraints, ...spec.affinity, ...spec.antiAffinity]) bytes += 4 + 3 * term.length;
  for (const alias of spec.aliases) bytes += 4 + alias.length;
  for (const { path } of spec.files) bytes += 12 + 3 * path.length;
  bytes += spec.cpu.length + (spec.programs.length === 0 ? 0 : 3 * JSON.stringify(spec.programs).length);
  bytes += spec.commandLine.length + spec.hostname.length + spec.disks.length * 40 + status.publishedPorts.length * 40;
  for (const { path = "", mounts = "" } of volumesOf({ intent, placement }))
    bytes += 2 * (path.length + mounts.length) + 100;
  for (const key of spec.sshKeys) bytes += 4 + 3 * key.length;
  for (const [key, value] of Object.entries(spec.labels)) bytes += 8 + key.length + 3 * value.length;
  bytes += 3 * (status.message.length + (status.lastExit?.detail.length ?? 0));
  if (status.machine !== undefined) bytes += 32 + status.machine.cpu.length;
  for (const warning of warningsOf({ intent, placement, status })) bytes += 4 + 3 * warning.length;
  const ofPrograms = [status.programRestart, intent.programControl, ...intent.operations.map((each) => each.programs)];
  for (const part of ofPrograms) bytes += part === undefined ? 0 : JSON.stringify(part).length;
  if (spec.lifetimeMs > 0) bytes += 16;
  if (intent.release !== undefined) bytes += 40 + 3 * intent.release.reason.length;
  bytes += 3 * (placement?.migration?.failure.length ?? 0);
  for (const { nodeId, reason } of olderDisksOf(placement)) bytes += 200 + nodeId.length + 3 * reason.length;
  for (const check of status.checks ?? []) bytes += 64 + check.serviceName.length + 3 * check.message.length;
  if (status.state === "pending") {
    for (const refusal of placement?.refusals ?? []) bytes += 64 + refusal.nodeId.length + 3 * refusal.message.length;
  }
  return intent.pending === undefined ? bytes : 2 * bytes;
}
