/**
 * One server's part in replacing the certificate authorities (`trust/authority-replacement.ts`). The store has all
 * progress, and the leader takes each step when the nodes have reported the one before.
 */
import type { Clock } from "#base/clock.ts";
import type { Authority, AuthorityState, ClusterAuthorities } from "#model/access/authority.ts";
import type { StoreView } from "#store/cache/store-view.ts";
import type { CallOptions } from "#store/kv/key-value-store.ts";
import type { ReplacementRepository } from "#store/repositories/replacement-repository.ts";
import type { Logger } from "#telemetry/port.ts";
import { beginReplacement, createSuccessor, takeNextStep } from "#trust/authority-replacement.ts";
import { nothingDone, outcomeOf, type Reconciler } from "../loop/reconciler.ts";
import { beginOperation, type OperationSource, type RequestOptions } from "../request.ts";
import { pendingNodes, stepDescriptions } from "./replacement-progress.ts";

export interface AuthorityReplacer {
  /**
   * Resolves with the revision. A running replacement begins again only if a server was removed since it began.
   * @throws BlixardError OPERATION_ID_REUSED, STORE_*
   */
  begin(options?: RequestOptions): Promise<bigint>;
  /** The authority with this certificate, if this server keeps its key outside the store. */
  readonly unsavedAuthority: (certificatePem: string) => Authority | undefined;
  /** If this server holds the new key, this saves it when that is safe, and begins again if it is lost. */
  tendKey(state: AuthorityState, options?: CallOptions): Promise<void>;
  /** Begins again with a key that this server keeps, if a replacement is still waiting for another server's key. */
  takeOver(options?: CallOptions): Promise<void>;
  readonly reconciler: Reconciler;
}

export interface AuthorityReplacerOptions extends OperationSource {
  readonly repository: ReplacementRepository;
  readonly clusterId: string;
  readonly nodeId: string;
  readonly clock: Clock;
  readonly logger: Logger;
}

export function createAuthorityReplacer(replacerOptions: AuthorityReplacerOptions): AuthorityReplacer {
  const { repository, clusterId, nodeId, clock, logger } = replacerOptions;
  /**
   * The authorities whose keys are only in memory, by certificate. There can be several, because it is not always known
   * whether a write has succeeded.
   */
  const unsaved = new Map<string, Authority>();
  const newestUnsaved = ({ peers }: AuthorityState): Authority | undefined =>
    unsaved.get(peers.at(-1)?.certificatePem ?? "");

  async function beginHere(state: ClusterAuthorities): Promise<ClusterAuthorities> {
    const nowMs = clock.now();
    const successor = await createSuccessor("peers", { clusterId, nowMs });
    unsaved.set(successor.certificatePem, successor);
    return beginReplacement(state, successor, { keyHolderId: nodeId, nowMs });
  }

  function isKeyDue(state: AuthorityState): boolean {
    const { keyHolderId, step } = state.replacement ?? {};
    return keyHolderId === nodeId && (step === "peers_key" || newestUnsaved(state) === undefined);
  }

  async function saveKey(state: ClusterAuthorities): Promise<ClusterAuthorities> {
    const { replacement } = state;
    if (replacement === undefined || !isKeyDue(state)) return state;
    const authority = newestUnsaved(state);
    if (authority === undefined) return beginHere(state);
    const peers = state.peers.slice(-1).map(({ signFromMs }) => ({ ...authority, signFromMs }));
    return { ...state, peers, replacement: { ...replacement, keyHolderId: undefined, hasLostKey: false } };
  }

  function isHolderGone({ replacement }: AuthorityState, view: StoreView): boolean {
    const holderId = replacement?.keyHolderId ?? nodeId;
    const holder = view.node(holderId);
    return holderId !== nodeId && (holder?.alive !== true || !holder.server);
  }

  const isStepOver = (state: AuthorityState, view: StoreView): boolean =>
    state.replacement !== undefined && pendingNodes(state, view).length === 0;

  return {
    begin(options) {
      const operation = beginOperation(replacerOptions, options?.operationId, "replace authorities", {});
      const isRunning = ({ replacement, removedServers }: AuthorityState): boolean =>
        replacement !== undefined && removedServers.every(({ isCovered }) => isCovered);
      return repository.begin(operation, async (state) => (isRunning(state) ? state : beginHere(state)), options);
    },
    unsavedAuthority: (certificatePem) => unsaved.get(certificatePem),
    async tendKey(state, options) {
      if (isKeyDue(state)) await repository.change(saveKey, options);
    },
    async takeOver(options) {
      const isElsewhere = (state: AuthorityState): boolean =>
        state.replacement?.keyHolderId !== undefined && newestUnsaved(state) === undefined;
      await repository.change(async (state) => (isElsewhere(state) ? beginHere(state) : state), options);
    },
    reconciler: {
      name: "authorities",
      followsAccess: true,
      async reconcile({ term, view }) {
        const seen = view().authorities;
        if (!isHolderGone(seen, view()) && !isStepOver(seen, view())) return nothingDone;
        let next: AuthorityState | undefined;
        async function plan(state: ClusterAuthorities): Promise<ClusterAuthorities> {
          next = undefined;
          if (isHolderGone(state, view())) return (next = await beginHere(state));
          if (isStepOver(state, view())) return (next = await takeNextStep(state, { clusterId, nowMs: clock.now() }));
          return state;
        }
        const revision = await repository.change(plan, { term, signal: term.signal });
        if (next !== undefined) logger.info(describe(next));
        return outcomeOf(revision, { steps: next === undefined ? 0 : 1 });
      },
    },
  };
}

function describe({ replacement }: AuthorityState): string {
  if (replacement === undefined) return "the certificate authorities are replaced";
  return `the certificate authorities are being replaced: ${stepDescriptions[replacement.step]}`;
}
