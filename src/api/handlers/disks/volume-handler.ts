/** VolumeService: the methods of every kind, and its own. */
import type { DescService } from "@bufbuild/protobuf";
import type { ServiceImpl } from "@connectrpc/connect";
import type { VolumeService } from "#gen/api/blixard/v1/volume_pb.ts";
import { withStatus } from "#kinds/plan-object.ts";
import { volumeKind } from "#kinds/volume.ts";
import { revertVolume } from "#kinds/volume-changes.ts";
import { callerOf } from "../../call/call.ts";
import { createObjectHandler, type ObjectHandlerOptions } from "../object-handler.ts";

export function createVolumeHandler(options: ObjectHandlerOptions): ServiceImpl<DescService> {
  const { objects, cache } = options;
  const own: Pick<ServiceImpl<typeof VolumeService>, "revertVolume"> = {
    async revertVolume({ name, project, operationId, version }, { values, signal }) {
      const request = { name, project, operationId, caller: callerOf(values), action: `revert to ${version}` };
      const volume = await objects.act(
        volumeKind,
        { ...request, plan: (view, before) => revertVolume(view, before, version) },
        signal,
      );
      return withStatus(cache.snapshot(), volumeKind, volume);
    },
  };
  return Object.assign(createObjectHandler(volumeKind, options), own);
}
