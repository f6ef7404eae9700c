/** Calls the control plane of one server through its API, for an agent on another node. */
import { type CallOptions, type Client, Code, ConnectError } from "@connectrpc/connect";
import type { AssignmentEvent, ControlPlane } from "#agent/control-plane.ts";
import { ErrorDetailSchema } from "#gen/api/blixard/v1/common_pb.ts";
import type {
  ControlPlaneService,
  WatchAssignmentsResponse,
  WatchObjectsResponse,
} from "#gen/api/blixard/node/v1/control_plane_pb.ts";
import type { Clock } from "#base/clock.ts";
import { heartbeatTiming, LEASE_TTL_MS } from "#model/cluster/lease-timing.ts";
import type { VmAssignment, VmStatus } from "#model/vm/vm.ts";
import { unlessAborted } from "#base/waiting.ts";
import type { Tracing } from "#telemetry/port.ts";
import { diskCopyChangeMapping, migrationEndMapping, volumeChangeMapping } from "#wire/report-codec.ts";
import { traceContextToMessage } from "#wire/common-codec.ts";
import { translateRpcErrors } from "#wire/rpc-error.ts";
import type { DeliveredObject, ObjectUpdate } from "#kinds/delivered-object.ts";
import { assignmentMapping } from "#wire/vm-codec.ts";
import { deletedImageMapping, imageMapping } from "#wire/image-codec.ts";
import { leaseGrantMapping, registrationMapping } from "#wire/node-codec.ts";
import { readPart } from "#wire/mapping.ts";
import { vmStatusMapping } from "#wire/vm-status-codec.ts";
import { streamRequests } from "./request-stream.ts";

export interface RemoteControlPlaneOptions {
  /** It comes from `createNodeClient`. */
  readonly client: Client<typeof ControlPlaneService>;
  /** The ID is new for every start of the daemon. */
  readonly instanceId: string;
  readonly clock: Clock;
  readonly tracing: Pick<Tracing, "active">;
}

const REPORT_TIMEOUT_MS = 10_000;

export function createRemoteControlPlane(options: RemoteControlPlaneOptions): ControlPlane {
  const { client, instanceId, clock, tracing } = options;
  const renewLease = streamRequests(client.renewLease, clock, {
    nextCallAfterMs: heartbeatTiming.timeoutMs,
    timeoutMs: LEASE_TTL_MS,
  });
  const reportStatus = streamRequests(client.reportStatus, clock, { timeoutMs: REPORT_TIMEOUT_MS });

  return {
    async register(node, absenceMs = 0) {
      const registration = registrationMapping.toWire(node);
      const { grant } = await client.registerNode({ instanceId, registration, absenceMs: BigInt(absenceMs) });
      return readPart(leaseGrantMapping, grant);
    },
    heartbeat: (leaseId) =>
      translateRpcErrors(async () => readPart(leaseGrantMapping, (await renewLease({ leaseId })).grant)),
    watchAssignments: (signal) => toEvents(watch(client.watchAssignments, signal)),
    reportStatus: ({ status, sequence }, signal) =>
      translateRpcErrors(async () => {
        const record = vmStatusMapping.toWire({ ...status, order: { instanceId, sequence } });
        const stored = reportStatus({ status: record, trace: traceContextToMessage(tracing.active()) });
        const { error, errorMessage } = await unlessAborted(stored, signal);
        if (error === undefined) return;
        throw new ConnectError(errorMessage, Code.Unknown, undefined, [{ desc: ErrorDetailSchema, value: error }]);
      }),
    async endMigration(vmId, epoch, end) {
      const request = { vmId, epoch: BigInt(epoch), end: migrationEndMapping.toWire(end) };
      return (await client.endMigration(request)).stays;
    },
    async changeDiskCopy(vmId, change) {
      const request = { vmId, change: diskCopyChangeMapping.toWire(change) };
      return (await client.changeDiskCopy(request)).accepted;
    },
    async changeVolume(change) {
      return (await client.changeVolume(volumeChangeMapping.toWire(change))).accepted;
    },
    permitJobStart: async (vmId, instanceId) => (await client.permitJobStart({ vmId, instanceId })).permitted,
    askRestartTurn: (vmId, failedMs) => client.askRestartTurn({ vmId, failedMs }),
    async findLogDestination(vmId, senderId) {
      const { kind, address } = await client.findLogDestination({ vmId, senderId });
      if (kind === "owner" || kind === "relay") return { kind, address };
      return { kind: kind === "discard" ? kind : "later" };
    },
    readVmSecrets: async (vmId, generation) =>
      (await client.readVmSecrets({ vmId, generation: BigInt(generation) })).values,
    resolveImage: async (name, digest = "") =>
      readPart(imageMapping, (await client.resolveImage({ name, digest })).image),
    listSpareImages: async () => (await client.listSpareImages({})).images,
    listImageDeletions: async () => (await client.listImageDeletions({})).images.map(deletedImageMapping.fromWire),
    listImages: () => Array.fromAsync(client.listImages({}), ({ image }) => readPart(imageMapping, image)),
    watchObjects: (signal) => toUpdates(watch(client.watchObjects, signal)),
  };
}

/** A watch has no deadline, and begins when it is first read. */
async function* watch<T>(begin: (request: object, options: CallOptions) => AsyncIterable<T>, signal: AbortSignal) {
  yield* begin({}, { signal, timeoutMs: 0 });
}

/** A large update arrives in several messages. */
async function* toUpdates(responses: AsyncIterable<WatchObjectsResponse>): AsyncGenerator<ObjectUpdate> {
  let isSnapshot = true;
  let parts: DeliveredObject[] = [];
  for await (const { objects, complete } of responses) {
    // The value is copied, because it would keep its whole message in memory.
    for (const { kind, id, value } of objects) parts.push({ kind, id, value: value && Uint8Array.from(value) });
    if (!complete) continue;
    yield { isSnapshot, objects: parts };
    isSnapshot = false;
    parts = [];
  }
}

/** A large snapshot arrives in several messages. */
async function* toEvents(responses: AsyncIterable<WatchAssignmentsResponse>): AsyncGenerator<AssignmentEvent> {
  let assignments: VmAssignment[] = [];
  let statuses: VmStatus[] = [];
  for await (const { event } of responses) {
    switch (event.case) {
      case "snapshot":
        assignments.push(...event.value.assignments.map(assignmentMapping.fromWire));
        statuses.push(...event.value.statuses.map(vmStatusMapping.fromWire));
        if (!event.value.complete) break;
        yield { kind: "snapshot", assignments, statuses };
        assignments = [];
        statuses = [];
        break;
      case "assigned":
        yield { kind: "assigned", assignment: assignmentMapping.fromWire(event.value) };
        break;
      case "withdrawn":
        yield { kind: "withdrawn", vmId: event.value };
        break;
      case undefined:
      // A newer server has sent an event that this version does not know.
    }
  }
}
