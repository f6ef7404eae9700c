/**
 * ControlPlaneService: the agents' port for nodes that are not servers. The caller's certificate identifies the node.
 */
import { Readable } from "node:stream";
import type { MessageInitShape } from "@bufbuild/protobuf";
import type { HandlerContext, ServiceImpl } from "@connectrpc/connect";
import { ErrorDetailSchema } from "#gen/api/blixard/v1/common_pb.ts";
import {
  ChangeVolumeRequestSchema,
  type ControlPlaneService,
  DiskCopyChangeSchema,
  MigrationEndSchema,
  RegisterNodeRequestSchema,
  type ReportStatusRequest,
  type WatchAssignmentsResponseSchema,
} from "#gen/api/blixard/node/v1/control_plane_pb.ts";
import type { AssignmentEvent, ControlPlane } from "#agent/control-plane.ts";
import { BlixardError } from "#base/errors.ts";
import { invalid, parseVmReference } from "#model/names.ts";
import { isAboutVm } from "#disks/rules/vm-volumes.ts";
import { createTurnQueue } from "#base/turns.ts";
import type { NodeRegistration } from "#model/cluster/node.ts";
import { createNodeShare, type NodeShare } from "#store/writes/node-share.ts";
import { parseServerAddress } from "#base/url-parts.ts";
import { diskCopyChangeMapping, migrationEndMapping, volumeChangeMapping } from "#wire/report-codec.ts";
import { traceContextFromMessage } from "#wire/common-codec.ts";
import { requireValidTunnel } from "#model/network/tunnel-endpoint.ts";
import type { DeliveredObject } from "#kinds/delivered-object.ts";
import { assignmentMapping } from "#wire/vm-codec.ts";
import { deletedImageMapping, imageMapping } from "#wire/image-codec.ts";
import { leaseGrantMapping, registrationMapping } from "#wire/node-codec.ts";
import { vmStatusMapping } from "#wire/vm-status-codec.ts";
import { callingNode, callKey, isCalledByServer } from "../call/call.ts";
import { toConnectError } from "../call/errors.ts";
import type { ServerPorts } from "../ports.ts";
import { isLeaseKey } from "#model/cluster/guest-lease.ts";

type AssignmentMessage = MessageInitShape<typeof WatchAssignmentsResponseSchema>;
type ControlPlanePorts = Pick<ServerPorts, "controlPlaneFor" | "telemetry" | "clock"> & {
  readonly cache: Pick<ServerPorts["cache"], "snapshot">;
};

/** Keeps each message of a snapshot well below the clients' limit. */
const RECORDS_PER_MESSAGE = 500;
const BYTES_PER_MESSAGE = 2 ** 20;
/** This many reports of one node are stored at the same time. */
const CONCURRENT_REPORTS = 8;
/** No VM has this many disks. */
const MAXIMUM_DIFFERENCES = 64;
const MAXIMUM_DISK_NAME_LENGTH = 64;
const INSTANCE_ID = /^[\w-]{1,64}$/;

export function createControlPlaneHandler(ports: ControlPlanePorts): ServiceImpl<typeof ControlPlaneService> {
  const share = createNodeShare(() => ports.cache.snapshot(), ports.clock);
  const answerReport = createReportReceiver(ports, share);

  function portOf(context: HandlerContext, instanceId = ""): ControlPlane {
    return ports.controlPlaneFor(callingNode(context.values), instanceId);
  }

  return {
    async registerNode(request, context) {
      const { instanceId, registration, absenceMs } = request;
      if (!INSTANCE_ID.test(instanceId)) throw invalid("instanceId", "the instance id is not valid", "Send a UUID.");
      if (registration === undefined) throw invalid("registration", "there is no registration", "Send one.");
      checkNode(context, registration.id, "registration.id");
      await share.admit(RegisterNodeRequestSchema, request, writerOf(context));
      const node = registrationMapping.fromWire(registration);
      if (node.tunnel !== undefined) requireValidTunnel(node.tunnel, "registration.tunnel");
      requireValidAddresses(node);
      // The guardians of the servers get it.
      if (node.leaseKey !== undefined && !isLeaseKey(node.leaseKey))
        throw invalid("registration.leaseKey", "the key for leases is not valid", "Send the guardian's public key.");
      // Users and nodes would trust a node that calls itself a server.
      const server = node.server && isCalledByServer(context.values);
      const grant = await portOf(context, instanceId).register({ ...node, server }, Number(absenceMs));
      return { grant: leaseGrantMapping.toWire(grant) };
    },
    async *renewLease(requests, context) {
      for await (const { leaseId } of requests) {
        recheckCaller(context);
        yield { grant: leaseGrantMapping.toWire(await portOf(context).heartbeat(leaseId)) };
      }
    },
    async *watchAssignments(_request, context) {
      const events = portOf(context).watchAssignments(context.signal)[Symbol.asyncIterator]();
      let isOver = false;
      // The variable of a `for await` would keep a node's snapshot in memory while the node waits for its next event.
      const nextMessages = async (): Promise<Iterable<AssignmentMessage>> => {
        const { done, value } = await events.next();
        isOver = done === true;
        return done === true ? [] : toMessages(value);
      };
      try {
        while (!isOver) yield* await nextMessages();
      } finally {
        await events.return?.();
      }
    },
    async *reportStatus(requests, context) {
      yield* Readable.from(requests).map((request) => answerReport(request, context), {
        concurrency: CONCURRENT_REPORTS,
      });
    },
    async endMigration({ vmId, epoch, end }, context) {
      if (end === undefined) throw invalid("end", "there is no result", "Send one.");
      await share.admit(MigrationEndSchema, end, writerOf(context));
      return { stays: await portOf(context).endMigration(vmId, Number(epoch), migrationEndMapping.fromWire(end)) };
    },
    async changeDiskCopy({ vmId, change }, context) {
      if (change === undefined) throw invalid("change", "there is no change", "Send one.");
      change.differences.splice(MAXIMUM_DIFFERENCES);
      for (const difference of change.differences) difference.disk = difference.disk.slice(0, MAXIMUM_DISK_NAME_LENGTH);
      await share.admit(DiskCopyChangeSchema, change, writerOf(context));
      return { accepted: await portOf(context).changeDiskCopy(vmId, diskCopyChangeMapping.fromWire(change)) };
    },
    async changeVolume(request, context) {
      await share.admit(ChangeVolumeRequestSchema, request, writerOf(context));
      const change = volumeChangeMapping.fromWire(request);
      if (isAboutVm(change)) parseVmReference(change.vmId);
      return { accepted: await portOf(context).changeVolume(change) };
    },
    async permitJobStart({ vmId, instanceId }, context) {
      return { permitted: await portOf(context).permitJobStart(vmId, instanceId) };
    },
    askRestartTurn: ({ vmId, failedMs }, context) => portOf(context).askRestartTurn(vmId, failedMs),
    findLogDestination: ({ vmId, senderId }, context) => portOf(context).findLogDestination(vmId, senderId),
    async readVmSecrets({ vmId, generation }, context) {
      return { values: await portOf(context).readVmSecrets(vmId, Number(generation)) };
    },
    async resolveImage({ name, digest }, context) {
      return { image: imageMapping.toWire(await portOf(context).resolveImage(name, digest)) };
    },
    listSpareImages: async (_request, context) => ({ images: [...(await portOf(context).listSpareImages())] }),
    async listImageDeletions(_request, context) {
      return { images: (await portOf(context).listImageDeletions()).map(deletedImageMapping.toWire) };
    },
    async *listImages(_request, context) {
      for (const image of await portOf(context).listImages()) yield { image: imageMapping.toWire(image) };
    },
    async *watchObjects(_request, context) {
      for await (const { objects } of portOf(context).watchObjects(context.signal)) yield* toParts(objects);
    },
  };
}

/** Returns a function that stores one status report in its turn, and answers it. */
function createReportReceiver({ controlPlaneFor, telemetry, clock }: ControlPlanePorts, share: NodeShare) {
  /** After the loss of many nodes, thousands of reports arrive at once. */
  const reportTurns = createTurnQueue(clock);

  async function storeReport({ status: record, trace }: ReportStatusRequest, context: HandlerContext): Promise<void> {
    recheckCaller(context);
    if (record === undefined) throw invalid("status", "there is no status", "Send one.");
    checkNode(context, record.nodeId, "status.nodeId");
    const { order, ...status } = vmStatusMapping.fromWire(record);
    if (order === undefined || order.instanceId === "")
      throw invalid("status.order", "the report has no number", "Number the reports.");
    await share.admitStatus(record, writerOf(context));
    const report = { status, sequence: order.sequence };
    await telemetry.tracing.run(traceContextFromMessage(trace), () =>
      controlPlaneFor(callingNode(context.values), order.instanceId).reportStatus(report, context.signal),
    );
  }

  return async (request: ReportStatusRequest, context: HandlerContext) => {
    await reportTurns.enter();
    try {
      await storeReport(request, context);
      return {};
    } catch (error) {
      if (!(error instanceof BlixardError)) throw error;
      // The call continues, because other reports have nothing to do with it.
      const failure = toConnectError(error);
      const [detail] = failure.findDetails(ErrorDetailSchema);
      return { error: detail, errorMessage: failure.rawMessage };
    }
  };
}

function writerOf({ values, signal }: HandlerContext) {
  return { nodeId: callingNode(values), signal };
}

/** In a long call, the node's certificate may have expired since the last request. */
function recheckCaller(context: HandlerContext): void {
  const refusal = context.values.get(callKey)?.recheck();
  if (refusal !== undefined) throw refusal.error;
}

/** A node may only report about itself. */
function checkNode(context: HandlerContext, nodeId: string, field: string): void {
  const caller = callingNode(context.values);
  if (nodeId === caller) return;
  const message = `node ${caller} may not report for ${nodeId || "a node without a name"}`;
  throw new BlixardError("PERMISSION_DENIED", message, { field });
}

function* toParts(objects: readonly DeliveredObject[]): Generator<{ objects: DeliveredObject[]; complete: boolean }> {
  let part: DeliveredObject[] = [];
  let bytes = 0;
  for (const object of objects) {
    if (part.length === RECORDS_PER_MESSAGE || bytes > BYTES_PER_MESSAGE) {
      yield { objects: part, complete: false };
      part = [];
      bytes = 0;
    }
    part.push(object);
    bytes += object.value?.length ?? 0;
  }
  yield { objects: part, complete: true };
}

function* toMessages(event: AssignmentEvent): Generator<AssignmentMessage> {
  switch (event.kind) {
    case "assigned":
      yield { event: { case: "assigned", value: assignmentMapping.toWire(event.assignment) } };
      return;
    case "withdrawn":
      yield { event: { case: "withdrawn", value: event.vmId } };
      return;
    case "snapshot": {
      const { assignments, statuses } = event;
      const parts = Math.ceil(Math.max(assignments.length, statuses.length) / RECORDS_PER_MESSAGE);
      // The last message is empty, because a stream keeps it in memory until the next event.
      for (let index = 0; index <= parts; index++) {
        const part = <T>(records: readonly T[]): readonly T[] =>
          records.slice(index * RECORDS_PER_MESSAGE, (index + 1) * RECORDS_PER_MESSAGE);
        const value = {
          assignments: part(assignments).map(assignmentMapping.toWire),
          statuses: part(statuses).map(vmStatusMapping.toWire),
          complete: index === parts,
        };
        yield { event: { case: "snapshot", value } };
      }
    }
  }
}

/** Other nodes store these addresses in their files, and pass them to etcd. */
function requireValidAddresses({
  apiAddress,
  publicAddress,
  peerUrl,
}: Pick<NodeRegistration, "apiAddress" | "publicAddress" | "peerUrl">): void {
  const hint = "Set node.bind and store.peer_bind to addresses that other nodes can reach.";
  if (apiAddress !== undefined && parseServerAddress(apiAddress) === undefined)
    throw invalid("registration.apiAddress", "the node's address is not of the form HOST:PORT", hint);
  if (publicAddress !== undefined && parseServerAddress(publicAddress) === undefined)
    throw invalid(
      "registration.publicAddress",
      "the node's public address is not of the form HOST:PORT",
      "Correct node.public_address.",
    );
  if (peerUrl !== undefined && parseServerAddress(/^https:\/\/(.+)$/.exec(peerUrl)?.[1] ?? "") === undefined)
    throw invalid("registration.peerUrl", "the member's address is not of the form https://HOST:PORT", hint);
}
