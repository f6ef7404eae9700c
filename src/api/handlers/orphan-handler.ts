/** OrphanService. */
import { create } from "@bufbuild/protobuf";
import type { ServiceImpl } from "@connectrpc/connect";
import { type Orphan as OrphanMessage, OrphanSchema, type OrphanService } from "#gen/api/blixard/v1/orphan_pb.ts";
import type { Orphan, Orphans } from "#control/vm/orphans.ts";
import { vmSpecToReply } from "#wire/vm-spec-codec.ts";
import { vmStatusToMessage } from "#wire/vm-status-codec.ts";
import { joinVm } from "#model/cluster/join-vm.ts";
import type { WatchCache } from "#store/cache/watch-cache.ts";
import { vmToMessage } from "#wire/vm-message.ts";
import { principalOf, requestOf } from "../call/call.ts";
import { parsePageRequest, selectPage } from "./pages.ts";

export interface OrphanHandlerOptions {
  readonly orphans: Orphans;
  readonly cache: Pick<WatchCache, "snapshot">;
}

export function createOrphanHandler({ orphans, cache }: OrphanHandlerOptions): ServiceImpl<typeof OrphanService> {
  return {
    listOrphans(request, { values }) {
      const page = selectPage(orphans.list(principalOf(values), request), parsePageRequest(request), {
        nameOf: ({ nodeId, vmId }) => `${nodeId}/${vmId}`,
      });
      return { orphans: page.items.map(orphanToMessage), nextPageToken: page.nextToken };
    },
    async adoptOrphan({ vm, newName, ...request }, context) {
      const { vm: adopted } = await orphans.adopt({ vm, newName, ...requestOf(request, context) }, context.signal);
      const { placement, status } = cache.snapshot().vm(adopted.id) ?? joinVm(adopted, undefined, undefined);
      return { vm: vmToMessage({ intent: adopted, placement, status }) };
    },
    async deleteOrphan({ vm, ...request }, context) {
      await orphans.delete({ vm, ...requestOf(request, context) }, context.signal);
      return {};
    },
  };
}

function orphanToMessage(status: Orphan): OrphanMessage {
  const { description, diskBytes } = status.orphan;
  return create(OrphanSchema, {
    vmId: status.vmId,
    nodeId: status.nodeId,
    project: description?.project ?? "",
    name: description?.vmName ?? "",
    spec: description && vmSpecToReply(description.spec),
    status: vmStatusToMessage(status),
    diskBytes: BigInt(diskBytes),
  });
}
