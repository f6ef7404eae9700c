/** Converts a VM's network between model and messages. */
import { create } from "@bufbuild/protobuf";
import {
  BridgeNetworkSchema,
  NoNetworkSchema,
  PrivateNetworkSchema,
  type PublishedPort as PublishedPortMessage,
  PublishedPortSchema,
  UserNetworkSchema,
  type VmNetwork as NetworkMessage,
  VmNetworkSchema,
} from "#gen/api/blixard/v1/vm_pb.ts";
import type { PublishedPort, PublishedPortInput, VmNetwork, VmNetworkInput } from "#model/vm/vm-network.ts";
import { omitEmpty, oneOf, orElse, orUndefined, unchanged } from "./field-rules.ts";
import { mapModel } from "./mapping.ts";
import { keepUnknown, restoreUnknown } from "./unknown-fields.ts";

type Settings<Kind> = Omit<Extract<VmNetwork, { kind: Kind }>, "kind">;

/** The API has already refused other protocols. */
export const protocolCodec = orElse(oneOf(["tcp", "udp"]), "tcp");

export const publishedPortMapping = mapModel<PublishedPort>().to(PublishedPortSchema, {
  hostAddress: { ...unchanged<string>(), fromWire: (address: string) => address || "127.0.0.1" },
  protocol: protocolCodec,
});

const noneMapping = mapModel<object>().to(NoNetworkSchema);
const userMapping = mapModel<Settings<"user">>().to(UserNetworkSchema, {
  ports: publishedPortMapping,
  egressRanges: omitEmpty(),
});
const bridgeMapping = mapModel<Settings<"bridge">>().to(BridgeNetworkSchema, { macAddress: orUndefined() });
const privateMapping = mapModel<Settings<"private">>().to(PrivateNetworkSchema, {
  ports: omitEmpty(publishedPortMapping),
});

export function networkFromMessage(message: NetworkMessage = create(VmNetworkSchema)): VmNetwork {
  return keepUnknown(kindFromMessage(message.kind), message);
}

export function networkToMessage(network: VmNetwork): NetworkMessage {
  return restoreUnknown(network, create(VmNetworkSchema, { kind: kindToMessage(network) }));
}

function kindFromMessage({ case: kind, value }: NetworkMessage["kind"]): VmNetwork {
  switch (kind) {
    case "none":
      return { kind, ...noneMapping.fromWire(value) };
    case "user":
      return { kind, ...userMapping.fromWire(value) };
    case "bridge":
      return { kind, ...bridgeMapping.fromWire(value) };
    case "private":
      return { kind, ...privateMapping.fromWire(value) };
    case undefined:
      return { kind: "none" };
  }
}

function kindToMessage(network: VmNetwork): NetworkMessage["kind"] {
  switch (network.kind) {
    case "none":
      return { case: "none", value: noneMapping.toWire(network) };
    case "user":
      return { case: "user", value: userMapping.toWire(network) };
    case "bridge":
      return { case: "bridge", value: bridgeMapping.toWire(network) };
    case "private":
      return { case: "private", value: privateMapping.toWire(network) };
  }
}

/** Reads the network of a request. Ports keep their absent and invalid values, which the model validates. */
export function networkInputFromMessage(message: NetworkMessage | undefined): VmNetworkInput | undefined {
  const kind = message?.kind;
  if (kind?.case === undefined) return undefined;
  if (kind.case === "private" && kind.value.ports.length > 0)
    return { kind: "private", ...privateMapping.fromWire(kind.value), ports: kind.value.ports.map(portInput) };
  if (kind.case !== "user") return kindFromMessage(kind);
  return { kind: "user", ...userMapping.fromWire(kind.value), ports: kind.value.ports.map(portInput) };
}

function portInput({ hostAddress, hostPort, guestPort, protocol }: PublishedPortMessage): PublishedPortInput {
  return { hostAddress: hostAddress || undefined, hostPort, guestPort, protocol: protocol || undefined };
}
