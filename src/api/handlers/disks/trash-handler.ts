/** TrashService. */
import type { ServiceImpl } from "@connectrpc/connect";
import type { TrashService } from "#gen/api/blixard/v1/trash_pb.ts";
import { principalOf, requestOf } from "../../call/call.ts";
import type { ServerPorts } from "../../ports.ts";
import { parsePageRequest, selectPage } from "../pages.ts";

export function createTrashHandler({ trash }: ServerPorts): ServiceImpl<typeof TrashService> {
  return {
    listTrash(request, { values }) {
      const page = selectPage(trash.list(principalOf(values), request), parsePageRequest(request), {
        nameOf: ({ name, id }) => `${name}/${id}`,
      });
      return { items: page.items, nextPageToken: page.nextToken };
    },
    restoreFromTrash: async ({ item, newName, acceptMissingVolumes, ...request }, context) => ({
      item: await trash.restore(
        { item, newName, acceptMissingVolumes, ...requestOf(request, context) },
        context.signal,
      ),
    }),
    purgeFromTrash: async ({ item, ...request }, context) => ({
      item: await trash.purge({ item, ...requestOf(request, context) }, context.signal),
    }),
  };
}
