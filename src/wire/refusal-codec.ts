/** Converts the reasons why nodes are not suitable between model and messages. */
import { create } from "@bufbuild/protobuf";
import { type PlacementRefusal as PlacementRefusalMessage, PlacementRefusalSchema } from "#gen/api/blixard/v1/vm_pb.ts";
import { type PlacementRefusal, placementRefusalReasons } from "#model/vm/vm-placement.ts";
import { keepUnknown, restoreUnknown } from "./unknown-fields.ts";

export function refusalFromMessage(message: PlacementRefusalMessage): PlacementRefusal {
  const reason = placementRefusalReasons.find((known) => known === message.reason) ?? "no_nodes";
  return keepUnknown({ nodeId: message.nodeId, reason, message: message.message }, message);
}

export function refusalToMessage(refusal: PlacementRefusal): PlacementRefusalMessage {
  const { nodeId, reason, message } = refusal;
  return restoreUnknown(refusal, create(PlacementRefusalSchema, { nodeId, reason, message }));
}
