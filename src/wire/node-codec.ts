/** Converts node registrations between model and messages. */
import { create } from "@bufbuild/protobuf";
import {
  type Processor as ProcessorMessage,
  ProcessorModelSchema,
  ProcessorSchema,
} from "#gen/api/blixard/v1/node_pb.ts";
import {
  type NodeRecord,
  NodeRecordSchema,
  type OwnPortsRecord,
  OwnPortsRecordSchema,
  type TunnelRecord,
  TunnelRecordSchema,
} from "#gen/store/blixard/store/v1/records_pb.ts";
import type { NodeRegistration } from "#model/cluster/node.ts";
import type { TunnelEndpoint } from "#model/network/network.ts";
import type { Processor } from "#model/cluster/processor.ts";
import {
  metricsEndpointFromMessage,
  metricsEndpointToMessage,
  resourcesFromMessage,
  resourcesToMessage,
  timeFromMessage,
  timeToMessage,
} from "./common-codec.ts";
import { keepUnknown, restoreUnknown } from "./unknown-fields.ts";
import { acceleratorFrom, driverFrom } from "./vm-status-codec.ts";
import type { OwnPorts } from "#model/cluster/own-ports.ts";

export function registrationFromMessage(message: NodeRecord): NodeRegistration {
  return {
    id: message.id,
    capacity: resourcesFromMessage(message.capacity),
    version: message.version,
    driver: driverFrom(message.driver) ?? "qemu",
    accelerator: acceleratorFrom(message.accelerator) ?? "none",
    acceleratorReason: message.acceleratorReason,
    ...(message.lacksKvm && { lacksKvm: true }),
    ...(message.missingLimits === "" ? {} : { missingLimits: message.missingLimits }),
    hypervisorVersion: message.hypervisorVersion,
    ...(message.processor && { processor: processorFromMessage(message.processor) }),
    ...(message.tscKhz === 0 ? {} : { tscKhz: message.tscKhz }),
    startTimeMs: timeFromMessage(message.startTime),
    server: message.server,
    apiAddress: message.apiAddress === "" ? undefined : message.apiAddress,
    hostAddresses: [...message.hostAddresses],
    addresses: [...message.addresses],
    ownPorts: message.ownPorts.map(ownPortsFromMessage),
    ...(message.isEgressUnguarded && { isEgressUnguarded: true }),
    ...(message.tunnel === undefined ? {} : { tunnel: tunnelFromMessage(message.tunnel) }),
    ...(message.noTunnelReason === "" ? {} : { noTunnelReason: message.noTunnelReason }),
    labels: { ...message.labels },
    metrics: metricsEndpointFromMessage(message.metrics),
    fenced: message.fenced,
    peerUrl: message.peerUrl === "" ? undefined : message.peerUrl,
    location: message.location === "" ? undefined : message.location,
    ...(message.emptyInstanceId === "" ? {} : { emptyInstanceId: message.emptyInstanceId }),
  };
}

export function registrationToMessage(node: NodeRegistration): NodeRecord {
  return create(NodeRecordSchema, {
    ...publicFieldsOf(node),
    apiAddress: node.apiAddress ?? "",
    hostAddresses: [...node.hostAddresses],
    addresses: [...node.addresses],
    ownPorts: node.ownPorts.map(ownPortsToMessage),
    isEgressUnguarded: node.isEgressUnguarded ?? false,
    ...(node.tunnel === undefined ? {} : { tunnel: tunnelToMessage(node.tunnel) }),
    noTunnelReason: node.noTunnelReason ?? "",
    processor: node.processor && processorToMessage(node.processor),
    tscKhz: node.tscKhz ?? 0,
    fenced: node.fenced,
    peerUrl: node.peerUrl ?? "",
    location: node.location ?? "",
    emptyInstanceId: node.emptyInstanceId ?? "",
  });
}

/** Fields that the stored record and the API's message have in common. */
export function publicFieldsOf(node: NodeRegistration) {
  return {
    id: node.id,
    capacity: resourcesToMessage(node.capacity),
    version: node.version,
    driver: node.driver,
    accelerator: node.accelerator,
    acceleratorReason: node.acceleratorReason,
    lacksKvm: node.lacksKvm ?? false,
    missingLimits: node.missingLimits ?? "",
    hypervisorVersion: node.hypervisorVersion,
    startTime: timeToMessage(node.startTimeMs),
    server: node.server,
    labels: { ...node.labels },
    metrics: metricsEndpointToMessage(node.metrics),
  };
}

function ownPortsFromMessage(message: OwnPortsRecord): OwnPorts {
  const { isUdp, first, last, purpose } = message;
  return keepUnknown({ protocol: isUdp ? "udp" : "tcp", first, last, purpose }, message);
}

function ownPortsToMessage(ports: OwnPorts): OwnPortsRecord {
  const { protocol, first, last, purpose } = ports;
  return restoreUnknown(ports, create(OwnPortsRecordSchema, { isUdp: protocol === "udp", first, last, purpose }));
}

export function tunnelFromMessage(message: TunnelRecord): TunnelEndpoint {
  const { address, port, wireGuardPublicKey, wireGuardPort } = message;
  const wireGuard =
    wireGuardPublicKey === "" && wireGuardPort === 0
      ? undefined
      : { publicKey: wireGuardPublicKey, port: wireGuardPort };
  return keepUnknown({ address, port, wireGuard }, message);
}

export function tunnelToMessage(tunnel: TunnelEndpoint): TunnelRecord {
  const { address, port, wireGuard } = tunnel;
  const { publicKey: wireGuardPublicKey = "", port: wireGuardPort = 0 } = wireGuard ?? {};
  return restoreUnknown(tunnel, create(TunnelRecordSchema, { address, port, wireGuardPublicKey, wireGuardPort }));
}

/** A cluster has few kinds of processors. Nodes of one kind share one object, which is stored and compared once. */
const knownProcessors = new Map<string, Processor>();
const MAXIMUM_KNOWN_PROCESSORS = 64;

function processorFromMessage(message: ProcessorMessage): Processor {
  const key = JSON.stringify(message);
  if (knownProcessors.size >= MAXIMUM_KNOWN_PROCESSORS && !knownProcessors.has(key)) knownProcessors.clear();
  const processor = knownProcessors.get(key) ?? readProcessor(message);
  knownProcessors.set(key, processor);
  return processor;
}

function readProcessor(message: ProcessorMessage): Processor {
  const models = message.models.map((model) =>
    keepUnknown({ name: model.name, aliases: model.aliases, missing: model.missing, extras: model.extras }, model),
  );
  return keepUnknown({ vendor: message.vendor, features: message.features, models }, message);
}

export function processorToMessage(processor: Processor): ProcessorMessage {
  const models = processor.models.map((model) => {
    const fields = { name: model.name, aliases: [...model.aliases], missing: [...model.missing] };
    return restoreUnknown(model, create(ProcessorModelSchema, { ...fields, extras: [...model.extras] }));
  });
  const { vendor, features } = processor;
  return restoreUnknown(processor, create(ProcessorSchema, { vendor, features: [...features], models }));
}
