/** Converts nodes' roles in the consensus between model and messages. */
import { create } from "@bufbuild/protobuf";
import {
  PeerMemberRecordSchema,
  type ServerPartRecord,
  ServerPartRecordSchema,
} from "#gen/store/blixard/store/v1/records_pb.ts";
import type { ServerPart } from "#model/cluster/consensus.ts";
import { timeFromMessage, timeToMessage } from "./common-codec.ts";
import { keepUnknown, restoreUnknown } from "./unknown-fields.ts";

export function serverPartFromMessage(message: ServerPartRecord): ServerPart {
  const { nodeId, memberId, peerUrl, changeTime } = message;
  const members = message.members.map((member) => keepUnknown({ name: member.name, peerUrl: member.peerUrl }, member));
  return {
    nodeId,
    invitation: memberId === "" ? undefined : { memberId, peerUrl, members },
    changeTimeMs: timeFromMessage(changeTime),
  };
}

export function serverPartToMessage({ nodeId, invitation, changeTimeMs }: ServerPart): ServerPartRecord {
  return create(ServerPartRecordSchema, {
    nodeId,
    memberId: invitation?.memberId ?? "",
    peerUrl: invitation?.peerUrl ?? "",
    members: (invitation?.members ?? []).map((member) =>
      restoreUnknown(member, create(PeerMemberRecordSchema, member)),
    ),
    changeTime: timeToMessage(changeTimeMs),
  });
}
