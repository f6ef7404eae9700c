/** Operators' changes to which nodes may be servers, and to their settings. Refuses those that the cluster cannot tolerate. */
import { quorumOf } from "#model/cluster/consensus.ts";
import { invalid } from "#model/names.ts";
import { vmFields } from "#model/vm/vm-fields.ts";
import { BlixardError } from "#base/errors.ts";
import type { Consensus } from "#store/kv/consensus.ts";
import { assignNodes, type NodeMember } from "#store/cache/node-members.ts";
import type { ServerRepository, SetBarred } from "#store/repositories/server-repository.ts";
import type { StoreView } from "#store/cache/store-view.ts";
import { beginOperation, type OperationSource, type RequestOptions } from "../request.ts";
import { isEligible } from "./plan-voters.ts";
import { voterNodesOf } from "./voter-nodes.ts";

export interface ServerAdmissionOptions extends OperationSource {
  readonly nodeId: string;
  /** Undefined if the store is external. */
  readonly consensus: Consensus | undefined;
  readonly servers: Pick<ServerRepository, "setBarred" | "setFailoverDelay">;
  readonly view: () => StoreView;
}

export interface ServerRequest extends RequestOptions {
  readonly signal: AbortSignal;
}

export interface ServerAdmission {
  /**
   * @param delayMs 0 removes the delay
   * @returns the revision of the change
   * @throws BlixardError INVALID_ARGUMENT, STORE_*
   */
  setFailoverDelay(delayMs: number | undefined, request: ServerRequest): Promise<bigint>;
  /** @throws BlixardError NODE_NOT_FOUND, SERVER_REQUIRED, UNIMPLEMENTED, STORE_* */
  removeServer(nodeId: string, request: ServerRequest): Promise<void>;
  /** @throws BlixardError NODE_NOT_FOUND, UNIMPLEMENTED, STORE_* */
  readmitServer(nodeId: string, request: ServerRequest): Promise<void>;
}

export function createServerAdmission(options: ServerAdmissionOptions): ServerAdmission {
  const { servers, view } = options;

  function requireConsensus(): Consensus {
    if (options.consensus !== undefined) return options.consensus;
    throw new BlixardError("UNIMPLEMENTED", "the cluster's state is in an etcd that Blixard does not run", {
      hint: "Use etcd's own tools to change its members.",
    });
  }

  function setBarred(request: Omit<SetBarred, "operation">, { operationId, signal }: ServerRequest): Promise<bigint> {
    const { nodeId, barredFromConsensus } = request;
    const operation = beginOperation(options, operationId, "set barred", { nodeId, barredFromConsensus });
    return servers.setBarred({ operation, ...request }, { signal });
  }

  return {
    async setFailoverDelay(delayMs, { operationId, signal }) {
      if (delayMs === undefined) throw invalid("failoverDelay", "there is nothing to change", "Give a delay, or none.");
      const failoverDelayMs = vmFields.failoverDelayMs.parse(delayMs, "failoverDelay");
      const operation = beginOperation(options, operationId, "update cluster", { failoverDelayMs });
      return servers.setFailoverDelay(operation, failoverDelayMs || undefined, { signal });
    },
    async removeServer(nodeId, request) {
      const consensus = requireConsensus();
      const check = async (): Promise<void> => {
        const members = await consensus.members(request.signal);
        checkRemoval(nodeId, assignNodes(view(), members, options.nodeId), view());
      };
      await setBarred({ nodeId, barredFromConsensus: true, check }, request);
    },
    async readmitServer(nodeId, request) {
      requireConsensus();
      await setBarred({ nodeId, barredFromConsensus: false }, request);
    },
  };
}

/**
 * The leader would never make this change, so the operator gets an error at once. @throws BlixardError SERVER_REQUIRED
 */
function checkRemoval(nodeId: string, members: readonly NodeMember[], view: StoreView): void {
  const voters = members.filter(({ learner }) => !learner);
  if (!voters.some((voter) => voter.nodeId === nodeId)) return;
  const others = voters.filter((voter) => voter.nodeId !== nodeId);
  const successor = voterNodesOf(view).find(
    (node) => isEligible(node) && members.every((member) => member.nodeId !== node.id),
  );
  if (others.length === 0 && successor === undefined) {
    const message = `node ${nodeId} is the only server, and no other node can take its place`;
    throw new BlixardError("SERVER_REQUIRED", message, { hint: "Add another node to the cluster first." });
  }
  const connected = others.filter(({ connected: isConnected }) => isConnected).length;
  if (others.length > 0 && connected < quorumOf(others.length)) {
    throw new BlixardError(
      "SERVER_REQUIRED",
      `without node ${nodeId} the cluster would lose its quorum: only ${connected} of its ${others.length} other servers are reachable`,
      { hint: "Start the other servers first; `blixard cluster members` shows them." },
    );
  }
}
