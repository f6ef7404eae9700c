/** Converts node registrations between model and messages. */
import { create } from "@bufbuild/protobuf";
import {
  type NodeRecord,
  NodeRecordSchema,
  type TunnelRecord,
  TunnelRecordSchema,
} from "#gen/store/blixard/store/v1/records_pb.ts";
import type { NodeRegistration } from "#model/cluster/node.ts";
import type { TunnelEndpoint } from "#model/network/network.ts";
import {
  metricsEndpointFromMessage,
  metricsEndpointToMessage,
  resourcesFromMessage,
  resourcesToMessage,
  timeFromMessage,
  timeToMessage,
} from "./common-codec.ts";
import { acceleratorFrom, driverFrom } from "./vm-status-codec.ts";

export function registrationFromMessage(message: NodeRecord): NodeRegistration {
  return {
    id: message.id,
    capacity: resourcesFromMessage(message.capacity),
    version: message.version,
    driver: driverFrom(message.driver) ?? "qemu",
    accelerator: acceleratorFrom(message.accelerator) ?? "none",
    acceleratorReason: message.acceleratorReason,
    hypervisorVersion: message.hypervisorVersion,
    startTimeMs: timeFromMessage(message.startTime),
    server: message.server,
    apiAddress: message.apiAddress === "" ? undefined : message.apiAddress,
    hostAddresses: [...message.hostAddresses],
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
    ...(node.tunnel === undefined ? {} : { tunnel: tunnelToMessage(node.tunnel) }),
    noTunnelReason: node.noTunnelReason ?? "",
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
    hypervisorVersion: node.hypervisorVersion,
    startTime: timeToMessage(node.startTimeMs),
    server: node.server,
    labels: { ...node.labels },
    metrics: metricsEndpointToMessage(node.metrics),
  };
}

export function tunnelFromMessage({ address, port, wireGuardPublicKey, wireGuardPort }: TunnelRecord): TunnelEndpoint {
  const wireGuard = wireGuardPublicKey === "" ? undefined : { publicKey: wireGuardPublicKey, port: wireGuardPort };
  return { address, port, wireGuard };
}

export function tunnelToMessage({ address, port, wireGuard }: TunnelEndpoint): TunnelRecord {
  const { publicKey: wireGuardPublicKey = "", port: wireGuardPort = 0 } = wireGuard ?? {};
  return create(TunnelRecordSchema, { address, port, wireGuardPublicKey, wireGuardPort });
}
