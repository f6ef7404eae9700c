/** Converts a VM's network between model and messages. */
import { create } from "@bufbuild/protobuf";
import {
  BridgeNetworkSchema,
  VmNetworkSchema,
  type VmNetwork as NetworkMessage,
  NoNetworkSchema,
  PrivateNetworkSchema,
  PublishedPortSchema,
  type PublishedPort as PublishedPortMessage,
  UserNetworkSchema,
} from "#gen/api/blixard/v1/vm_pb.ts";
import type { PublishedPort, VmNetwork } from "#model/vm/vm-network.ts";
import type { PublishedPortInput, VmNetworkInput } from "#model/vm/vm-network.ts";
import { keepUnknown, restoreUnknown } from "./unknown-fields.ts";

export function networkFromMessage(message: NetworkMessage | undefined): VmNetwork {
  const kind = message?.kind;
  switch (kind?.case) {
    case "user": {
      const network: VmNetwork = {
        kind: "user",
        ports: kind.value.ports.map(publishedPortFromMessage),
        egress: kind.value.egress,
        ...(kind.value.egressRanges.length > 0 && { egressRanges: kind.value.egressRanges }),
      };
      return keepNetworkUnknown(network, message, kind.value);
    }
    case "bridge": {
      const { bridge, macAddress } = kind.value;
      const network: VmNetwork = { kind: "bridge", bridge, macAddress: macAddress === "" ? undefined : macAddress };
      return keepNetworkUnknown(network, message, kind.value);
    }
    case "private":
      return keepNetworkUnknown({ kind: "private", network: kind.value.network }, message, kind.value);
    default:
      return message === undefined ? { kind: "none" } : keepNetworkUnknown({ kind: "none" }, message, kind?.value);
  }
}

function keepNetworkUnknown(
  network: VmNetwork,
  message: NetworkMessage | undefined,
  inner: Parameters<typeof keepUnknown>[1] | undefined,
): VmNetwork {
  const kept = inner === undefined ? network : keepUnknown(network, inner);
  return message === undefined ? kept : keepUnknown(kept, message, "network");
}

export function networkToMessage(network: VmNetwork): NetworkMessage {
  return restoreUnknown(network, create(VmNetworkSchema, { kind: networkKindToMessage(network) }), "network");
}

function networkKindToMessage(network: VmNetwork): NetworkMessage["kind"] {
  switch (network.kind) {
    case "none":
      return { case: "none", value: restoreUnknown(network, create(NoNetworkSchema)) };
    case "user": {
      const message = create(UserNetworkSchema, {
        ports: network.ports.map(publishedPortToMessage),
        egress: network.egress,
        egressRanges: [...(network.egressRanges ?? [])],
      });
      return { case: "user", value: restoreUnknown(network, message) };
    }
    case "bridge": {
      const message = create(BridgeNetworkSchema, {
        bridge: network.bridge,
        macAddress: network.macAddress ?? "",
      });
      return { case: "bridge", value: restoreUnknown(network, message) };
    }
    case "private": {
      const message = create(PrivateNetworkSchema, { network: network.network });
      return { case: "private", value: restoreUnknown(network, message) };
    }
  }
}

export function publishedPortFromMessage(message: PublishedPortMessage): PublishedPort {
  const port: PublishedPort = {
    hostAddress: message.hostAddress === "" ? "127.0.0.1" : message.hostAddress,
    hostPort: message.hostPort,
    guestPort: message.guestPort,
    // The API has already refused other values.
    protocol: message.protocol === "udp" ? "udp" : "tcp",
  };
  return keepUnknown(port, message);
}

export function publishedPortToMessage(port: PublishedPort): PublishedPortMessage {
  const { hostAddress, hostPort, guestPort, protocol } = port;
  return restoreUnknown(port, create(PublishedPortSchema, { hostAddress, hostPort, guestPort, protocol }));
}

/** For requests, without validation, which is done by the model. */
export function networkInputFromMessage(message: NetworkMessage | undefined): VmNetworkInput | undefined {
  const kind = message?.kind;
  switch (kind?.case) {
    case "none":
      return { kind: "none" };
    case "user":
      return {
        kind: "user",
        egress: kind.value.egress,
        ports: kind.value.ports.map(portInput),
        ...(kind.value.egressRanges.length > 0 && { egressRanges: kind.value.egressRanges }),
      };
    case "bridge":
      return { kind: "bridge", bridge: kind.value.bridge, macAddress: textOrAbsent(kind.value.macAddress) };
    case "private":
      return { kind: "private", network: kind.value.network };
    default:
      return undefined;
  }
}

function portInput(port: PublishedPortMessage): PublishedPortInput {
  return {
    hostAddress: textOrAbsent(port.hostAddress),
    hostPort: port.hostPort,
    guestPort: port.guestPort,
    protocol: textOrAbsent(port.protocol),
  };
}

function textOrAbsent(text: string): string | undefined {
  return text === "" ? undefined : text;
}
