/** OrphanService. */
import { create } from "@bufbuild/protobuf";
import type { ServiceImpl } from "@connectrpc/connect";
import { type Orphan as OrphanMessage, OrphanSchema, type OrphanService } from "#gen/api/blixard/v1/orphan_pb.ts";
import type { Orphan, Orphans } from "#control/vm/orphans.ts";
import type { Clock } from "#base/clock.ts";
import { readBack } from "#store/cache/read-back.ts";
import { vmSpecToReply } from "#wire/vm-spec-codec.ts";
import { vmStatusToMessage } from "#wire/vm-status-codec.ts";
import { joinVm } from "#model/cluster/join-vm.ts";
import type { WatchCache } from "#store/cache/watch-cache.ts";
import { vmToMessage } from "#wire/vm-message.ts";
import { principalOf, requestOf } from "../call/call.ts";
import { parsePageRequest, selectPage } from "./pages.ts";

export interface OrphanHandlerOptions {
  readonly orphans: Orphans;
  readonly cache: Pick<WatchCache, "snapshot" | "waitForRevision">;
  readonly clock: Clock;
}

export function createOrphanHandler({
  orphans,
  cache,
  clock,
}: OrphanHandlerOptions): ServiceImpl<typeof OrphanService> {
  return {
    listOrphans(request, { values }) {
      const page = selectPage(orphans.list(principalOf(values), request), parsePageRequest(request), {
        nameOf: ({ nodeId, vmId }) => `${nodeId}/${vmId}`,
      });
      return { orphans: page.items.map(orphanToMessage), nextPageToken: page.nextToken };
    },
    async adoptOrphan({ vm, newName, ...rest }, context) {
      const request = requestOf(rest, context);
      const { vm: adopted, revision } = await orphans.adopt({ vm, newName, caller: request.caller }, request);
      await readBack(cache, clock, revision, context.signal);
      const { placement, status } = cache.snapshot().vm(adopted.id) ?? joinVm(adopted, undefined, undefined);
      return { vm: vmToMessage({ intent: adopted, placement, status }) };
    },
    async deleteOrphan({ vm, ...request }, context) {
      await readBack(cache, clock, await orphans.delete(vm, requestOf(request, context)), context.signal);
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
