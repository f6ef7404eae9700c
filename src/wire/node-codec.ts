/** Maps what a node registers, and the lease that it gets, to their messages. */
import { LeaseGrantSchema } from "#gen/api/blixard/node/v1/control_plane_pb.ts";
import {
  DriveFaultSchema,
  MetricsEndpointSchema,
  NodeResourcesSchema,
  type Processor as ProcessorMessage,
  ProcessorSchema,
} from "#gen/api/blixard/v1/node_pb.ts";
import {
  GuestLeaseRecordSchema,
  type NodeRecord,
  NodeRecordSchema,
  OwnPortsRecordSchema,
  RouteListenerRecordSchema,
  ServerPartRecordSchema,
  TunnelRecordSchema,
} from "#gen/store/blixard/store/v1/records_pb.ts";
import type { ServerPart } from "#model/cluster/consensus.ts";
import { type DriveFault, driveFaultKinds } from "#model/cluster/drive-fault.ts";
import type { LeaseGrant } from "#model/cluster/lease-grant.ts";
import type { MetricsEndpoint, NodeGuestLease, NodeRegistration, NodeResources } from "#model/cluster/node.ts";
import type { OwnPorts } from "#model/cluster/own-ports.ts";
import type { Processor } from "#model/cluster/processor.ts";
import { forOlderPeers } from "#model/cluster/rolling-upgrade.ts";
import type { RouteListener, TunnelEndpoint } from "#model/network/network.ts";
import { ifKnown, omitEmpty, oneOf, orElse, orFail, orUndefined, required, unchanged } from "./field-rules.ts";
import { type Mapping, mapModel } from "./mapping.ts";
import { protocolCodec } from "./vm-network-codec.ts";
import { acceleratorCodec, driverCodec } from "./vm-status-codec.ts";

export const resourcesMapping = mapModel<NodeResources>().to(NodeResourcesSchema, {
  // Overcommitment can give a fraction, which must not count as a whole processor.
  vcpus: { ...unchanged<number>(), toWire: Math.trunc },
});

export const processorMapping = mapModel<Processor>().to(ProcessorSchema);

/** A cluster has few kinds of processors. Nodes of one kind share one object, which is stored and compared once. */
const knownProcessors = new Map<string, Processor>();
const MAXIMUM_KNOWN_PROCESSORS = 64;

function readSharedProcessor(message: ProcessorMessage): Processor {
  const key = JSON.stringify(message);
  if (knownProcessors.size >= MAXIMUM_KNOWN_PROCESSORS && !knownProcessors.has(key)) knownProcessors.clear();
  return knownProcessors.getOrInsertComputed(key, () => processorMapping.fromWire(message));
}

const metricsMapping = mapModel<MetricsEndpoint>().to(MetricsEndpointSchema, {
  scheme: orFail(oneOf(["http", "https"]), "scheme"),
});

/** The model does not have these fields. If they were unknown, a node's next registration would inherit their values. */
type RetiredFields = Readonly<Pick<NodeRecord, "fenced" | "marksCertificates" | "judgesSilence" | "knowsImageLayers">>;

const RETIRED_FIELDS: RetiredFields = {
  fenced: false,
  ...forOlderPeers("featureLevels", { marksCertificates: true, judgesSilence: true, knowsImageLayers: true }),
};

const nodeRecordMapping = mapModel<NodeRegistration & RetiredFields>().to(NodeRecordSchema, {
  capacity: required(resourcesMapping),
  driver: orElse(driverCodec, "qemu"),
  accelerator: orElse(acceleratorCodec, "none"),
  processor: { ...processorMapping, fromWire: readSharedProcessor },
  missingLimits: omitEmpty(),
  // A fault of a newer version keeps new disks away, and moves no VM.
  driveFault: mapModel<DriveFault>().to(DriveFaultSchema, { kind: orElse(oneOf(driveFaultKinds), "suspect") }),
  apiAddress: orUndefined(),
  metrics: orUndefined(ifKnown(metricsMapping)),
  peerUrl: orUndefined(),
  ownPorts: mapModel<OwnPorts>().to(OwnPortsRecordSchema, { protocol: protocolCodec }),
  routeListeners: mapModel<RouteListener>().to(RouteListenerRecordSchema, {
    scheme: orElse(oneOf(["http", "https"]), "http"),
  }),
  tunnel: mapModel<TunnelEndpoint>().to(TunnelRecordSchema, { wireGuard: orUndefined() }),
  location: orUndefined(),
  guestLease: mapModel<NodeGuestLease>().to(GuestLeaseRecordSchema, { signedWitnesses: omitEmpty() }),
});

/** Release 0.1.0 has stored a lease without witnesses as `fenced`. */
export const registrationMapping: Mapping<NodeRegistration, NodeRecord> = {
  schema: NodeRecordSchema,
  toWire: (registration) => nodeRecordMapping.toWire({ ...registration, ...RETIRED_FIELDS }),
  fromWire(record) {
    const {
      fenced,
      marksCertificates: _marks,
      judgesSilence: _judges,
      knowsImageLayers: _knows,
      ...registration
    } = nodeRecordMapping.fromWire(record);
    return fenced ? { ...registration, guestLease: { witnesses: [] } } : registration;
  },
};

export const serverPartMapping = mapModel<ServerPart>().to(ServerPartRecordSchema, { invitation: orUndefined() });

export const leaseGrantMapping = mapModel<LeaseGrant>().to(LeaseGrantSchema, {
  serverPart: orUndefined(serverPartMapping),
  publicServers: omitEmpty(),
  witnesses: omitEmpty(),
  witnessKeys: omitEmpty(),
  accessRevision: unchanged<bigint>(),
});
