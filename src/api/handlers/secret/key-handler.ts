/** The methods of ClusterService and MembershipService that are about the cluster's key. */
import type { ContextValues, ServiceImpl } from "@connectrpc/connect";
import type { MembershipService } from "#gen/api/blixard/node/v1/membership_pb.ts";
import type { ClusterService } from "#gen/api/blixard/v1/cluster_pb.ts";
import { BlixardError } from "#base/errors.ts";
import { invalid } from "#model/names.ts";
import { callingNode, callKey } from "../../call/call.ts";
import type { ServerPorts } from "../../ports.ts";

export function createClusterKeyHandler({ keys }: ServerPorts) {
  return {
    async saveClusterKey(_request, { values }) {
      requireDirectCall(values);
      return { keyFile: (await keys.read()).reveal() };
    },
    replaceClusterKey: async ({ operationId }, { signal }) => ({ keyId: await keys.replace({ operationId, signal }) }),
  } satisfies Partial<ServiceImpl<typeof ClusterService>>;
}

export function createServerKeyHandler({ keys }: ServerPorts) {
  return {
    async fetchClusterKey(_request, { values }) {
      requireDirectCall(values);
      return { keyFile: (await keys.readFor(callingNode(values))).reveal() };
    },
    async announceClusterKey({ keyId }, { values }) {
      requireDirectCall(values);
      if (!/^[0-9a-f]{32}$/.test(keyId)) throw invalid("keyId", "this is not the ID of a key", "Send 32 hex digits.");
      await keys.learn(keyId);
      return {};
    },
  } satisfies Partial<ServiceImpl<typeof MembershipService>>;
}

/** An agent sees the answers that it passes on. */
function requireDirectCall(values: ContextValues): void {
  const agent = values.get(callKey)?.caller.forwardedBy;
  if (agent === undefined) return;
  throw new BlixardError("PERMISSION_DENIED", `the cluster's key does not pass through ${agent}, which is an agent`, {
    hint: "Call a server. `blixard cluster members` lists them.",
  });
}
