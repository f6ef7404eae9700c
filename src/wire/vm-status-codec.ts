/** Maps a VM's status to its record, and to the part of it that the API shows. */
import {
  GuestMachineSchema,
  ProgramRestartSchema,
  VmCheckSchema,
  VmExitSchema,
  VmLivenessSchema,
  VmStatusSchema,
} from "#gen/api/blixard/v1/vm_pb.ts";
import {
  CompletionRecordSchema,
  DiskSetReportRecordSchema,
  KeptVmRecordSchema,
  ProgramFailureRecordSchema,
  VmDescriptionRecordSchema,
  SnapshotEventRecordSchema,
  VmStatusRecordSchema,
  VolumeReportRecordSchema,
} from "#gen/store/blixard/store/v1/records_pb.ts";
import { diskVolumeStates, type VolumeReport } from "#model/vm/vm-disk.ts";
import { MAXIMUM_EXIT_DETAIL_LENGTH, type VmExit, vmExitCauses } from "#model/vm/vm-exit.ts";
import type { VmPlacement } from "#model/vm/vm-placement.ts";
import type {
  DiskSetReport,
  GuestMachine,
  KeptVm,
  ProgramFailure,
  SnapshotEvent,
  VmCheck,
  VmCompletion,
  VmDescription,
  VmStatus,
} from "#model/vm/vm.ts";
import { livenessStates, type VmLiveness } from "#model/liveness/liveness.ts";
import { readinessCodec, vmStateCodec } from "./enum-codec.ts";
import { omitEmpty, oneOf, orElse, orUndefined, required, unchanged } from "./field-rules.ts";
import { mapModel } from "./mapping.ts";
import { publishedPortMapping } from "./vm-network-codec.ts";
import { vmSpecCodec } from "./vm-spec-codec.ts";
import { type ProgramRestart, programRestartStates } from "#model/program-restart.ts";

/** A node's reports are ordered by the run of its daemon, then by their number. */
export interface ReportOrder {
  /** Every start of the daemon has a new ID. */
  readonly instanceId: string;
  readonly sequence: number;
}

export interface ReportedVmStatus extends VmStatus {
  /** A status in an answer has no order, because it is not a report. */
  readonly order?: ReportOrder;
}

export const driverCodec = oneOf(["qemu", "simulated"]);
export const acceleratorCodec = oneOf(["kvm", "tcg", "none"]);
export const machineTypeCodec = orElse(oneOf(["q35", "microvm"]), "q35");

/** In a state of a newer version, no guest starts and nothing is done to the file. */
export const volumeStateCodec = orElse(oneOf(diskVolumeStates), "waiting");

const exitCause = orElse(oneOf(vmExitCauses), "crash");

export const completionMapping = mapModel<VmCompletion>().to(CompletionRecordSchema, { cause: exitCause });

export const exitMapping = mapModel<VmExit>().to(VmExitSchema, {
  cause: exitCause,
  exitCode: orUndefined(),
  signal: orUndefined(),
  hangTime: omitEmpty(),
  detail: { ...unchanged<string>(), toWire: (detail: string) => detail.slice(-MAXIMUM_EXIT_DETAIL_LENGTH) },
});

const keptVmMapping = mapModel<KeptVm>().to(KeptVmRecordSchema, {
  description: orUndefined(mapModel<VmDescription>().to(VmDescriptionRecordSchema, { spec: required(vmSpecCodec) })),
});

const publicRules = {
  programRestart: mapModel<ProgramRestart>().to(ProgramRestartSchema, {
    state: orElse(oneOf(programRestartStates), "starting"),
  }),
  liveness: mapModel<VmLiveness>().to(VmLivenessSchema, {
    state: orElse(oneOf(livenessStates), "excused"),
    changeTime: omitEmpty(),
  }),
  state: orElse(vmStateCodec, "pending"),
  readiness: orUndefined(readinessCodec),
  lastExit: orUndefined(exitMapping),
  checks: omitEmpty(mapModel<VmCheck>().to(VmCheckSchema, { passing: { property: "isPassing" } })),
};

export const vmStatusMapping = mapModel<ReportedVmStatus>().to(VmStatusRecordSchema, {
  ...publicRules,
  nodeId: orUndefined(),
  driver: orUndefined(driverCodec),
  accelerator: orUndefined(acceleratorCodec),
  machine: mapModel<GuestMachine>().to(GuestMachineSchema, { machineType: machineTypeCodec }),
  warnings: omitEmpty(),
  startTimeMs: orUndefined(),
  publishedPorts: publishedPortMapping,
  programFailures: omitEmpty(mapModel<ProgramFailure>().to(ProgramFailureRecordSchema, {})),
  earlierExits: omitEmpty(exitMapping),
  snapshotEvents: omitEmpty(mapModel<SnapshotEvent>().to(SnapshotEventRecordSchema, {})),
  nextRestartTimeMs: orUndefined(),
  errorCode: orUndefined(),
  diskSets: omitEmpty(
    mapModel<DiskSetReport>().to(DiskSetReportRecordSchema, {
      state: orElse(oneOf(["active", "idle", "missing"]), "idle"),
    }),
  ),
  volumes: omitEmpty(mapModel<VolumeReport>().to(VolumeReportRecordSchema, { state: volumeStateCodec })),
  completion: completionMapping,
  orphan: keptVmMapping,
});

/** The API shows the refusals of the placement with the status. */
type ShownStatus = VmStatus & Partial<Pick<VmPlacement, "refusals">>;

export const vmStatusToMessage = mapModel<ShownStatus>().oneWayTo(VmStatusSchema, publicRules);
