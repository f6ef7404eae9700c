/** The method that only notifiers have. `object-handler.ts` has the others. */
import type { ServiceImpl } from "@connectrpc/connect";
import type { NotifierService } from "#gen/api/blixard/v1/notifier_pb.ts";
import type { ServerPorts } from "../ports.ts";

export function createNotifierHandler(ports: ServerPorts): Partial<ServiceImpl<typeof NotifierService>> {
  return {
    async testNotifier({ name, project }, { signal }) {
      await ports.testNotifier({ name, project }, signal);
      return { nodeId: ports.nodeId };
    },
  };
}
