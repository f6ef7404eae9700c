/** Lets nodes join with a token and renew their certificates. */
import { addKey, hasKey, type NodeKeys, validKeys } from "#model/access/access.ts";
import type { HeldTrust } from "#model/cluster/held-trust.ts";
import type { Clock } from "#base/clock.ts";
import { BlixardError } from "#base/errors.ts";
import { invalid, parseNodeId } from "#model/names.ts";
import { nodeWasRemoved } from "#model/not-found.ts";
import { checkRelease } from "#model/cluster/release.ts";
import type { AccessRepository, AccessChange } from "#store/repositories/access-repository.ts";
import { settle } from "#store/kv/compare-and-swap.ts";
import type { CallOptions } from "#store/kv/key-value-store.ts";
import type { StoreView } from "#store/cache/store-view.ts";
import type { IssuedCertificate } from "#trust/certificate-renewer.ts";
import { MAXIMUM_CERTIFIED_ADDRESSES } from "#trust/certificates.ts";
import { checkToken, parseJoinToken } from "#trust/join-token.ts";
import type { CertificateIssuer, CertificateRequest, NodeSubject } from "../access/certificate-issuer.ts";
import { isServer } from "../access/node-rights.ts";
import { liveNodes } from "./node-gateway.ts";

export interface JoinInput extends NodeSubject {
  /** Version of the node's package. */
  readonly version: string;
  readonly token: string;
  readonly requestPem: string;
}

export interface RenewInput extends NodeSubject {
  readonly requestPem: string;
}

export interface Membership {
  /** @throws BlixardError TOKEN_INVALID, NODE_ID_TAKEN, VERSION_UNSUPPORTED, INVALID_ARGUMENT, STORE_* */
  join(input: JoinInput, options?: CallOptions): Promise<IssuedCertificate & { readonly revision: bigint }>;
  /**
   * `heldKey` is the fingerprint of the caller's key. A later machine with the same name does not have it.
   * @throws BlixardError NODE_NOT_FOUND if the node was removed; INVALID_ARGUMENT, STORE_*
   */
  renew(input: RenewInput & { readonly heldKey: string }, options?: CallOptions): Promise<IssuedCertificate>;
  /**
   * Certificate for the consensus member that the cluster has added for the node.
   * @throws BlixardError PERMISSION_DENIED if there is none
   */
  certifyMember(input: RenewInput, options?: CallOptions): Promise<IssuedCertificate>;
  /**
   * Records which authorities the node, or its member, uses.
   * @throws BlixardError NODE_NOT_FOUND if the node was removed; INVALID_ARGUMENT, STORE_*
   */
  reportTrust(nodeId: string, part: "trust" | "memberTrust", held: HeldTrust, options?: CallOptions): Promise<void>;
  /** Certifies this server itself, which needs no permission, because it has the store. */
  certifyOwnNode(input: RenewInput, options?: CallOptions): Promise<IssuedCertificate>;
}

export interface MembershipOptions {
  readonly repository: AccessRepository;
  readonly issuer: CertificateIssuer;
  readonly clock: Clock;
  readonly view: () => Pick<StoreView, "serverParts" | "nodes" | "node" | "policy">;
}

export function createMembership({ repository, issuer, clock, view }: MembershipOptions): Membership {
  async function addNodeKey(
    nodeId: string,
    { key }: CertificateRequest,
    options: CallOptions | undefined,
    /** Additional records to write. @throws if the node may not have a certificate */
    permit: (previous: NodeKeys | undefined) => Promise<Pick<AccessChange, "token">>,
  ): Promise<bigint> {
    return settle(`certify node ${nodeId}`, async () => {
      const previous = await repository.nodeKeys(nodeId, options);
      const others = await permit(previous?.value);
      // A new token replaces the machine. Otherwise, the earlier one would keep its access, and no list would show it.
      const isReplaced = others.token !== undefined && others.token.previous.value.use === undefined;
      const keys = addKey(isReplaced ? [] : validKeys(previous?.value, clock.now()), key);
      const next: NodeKeys = {
        joinTimeMs: clock.now(),
        ...previous?.value,
        nodeId,
        keys,
        ...(isReplaced && { isRevoked: undefined }),
      };
      const revision = await repository.apply({ ...others, nodeKeys: { previous, next } }, options);
      return revision === undefined ? undefined : { value: revision };
    });
  }

  return {
    async join({ token: text, requestPem, version, ...input }, options) {
      const { id, secret } = parseJoinToken(text);
      const node = checkNode(input);
      const request = await issuer.readRequest(requestPem, "node");
      const keyFingerprint = request.key.fingerprint;
      const revision = await addNodeKey(node.nodeId, request, options, async (previous) => {
        const nowMs = clock.now();
        const claim = { secret, wants: "node", keyFingerprint, nowMs } as const;
        const stored = checkToken(await repository.token(id, options), claim);
        const token = stored.value;
        checkNodeId(node.nodeId, token.use?.name ?? token.name, previous);
        // Otherwise, a removed or replaced machine could return with the token that it has used.
        const isKnown = hasKey(previous, keyFingerprint);
        if (token.use !== undefined && !isKnown) throw nodeWasRemoved(node.nodeId);
        if (token.neverServer === true && !isKnown) checkNeverServer(view(), node.nodeId, nowMs, previous);
        // The token can still be used by another version of the program.
        checkRelease({ id: node.nodeId, version }, liveNodes(view()));
        const use = token.use ?? { timeMs: nowMs, name: node.nodeId, keyFingerprint };
        return { token: { previous: stored, next: { ...token, use } } };
      });
      return { revision, ...(await issuer.forNode(request, { ...node, isAgent: true }, options)) };
    },
    async renew({ requestPem, heldKey, ...input }, options) {
      const node = checkNode(input);
      const request = await issuer.readRequest(requestPem, "node");
      await addNodeKey(node.nodeId, request, options, async (previous) => {
        if (hasKey(previous, heldKey)) return {};
        throw nodeWasRemoved(node.nodeId);
      });
      // A server asks another one while its own store does not run.
      return issuer.forNode(request, { ...node, isAgent: !isServer(view(), node.nodeId, Infinity) }, options);
    },
    async certifyMember({ requestPem, ...input }, options) {
      const node = checkNode(input);
      if (view().serverParts.get(node.nodeId)?.value.invitation === undefined) {
        throw new BlixardError("PERMISSION_DENIED", `node ${node.nodeId} may not have a consensus member`);
      }
      return issuer.forPeer(await issuer.readRequest(requestPem, "node"), node, options);
    },
    async reportTrust(nodeId, part, { bundle, issuer: signer }, options) {
      if (![bundle, signer].every((text) => /^[\w-]{43}$/.test(text)))
        throw invalid("trust", "the report does not name authorities", "Send SHA-256 hashes in base64url.");
      await settle(`record the authorities of node ${nodeId}`, async () => {
        const previous = await repository.nodeKeys(nodeId, options);
        if (previous === undefined) throw nodeWasRemoved(nodeId);
        const next = { ...previous.value, [part]: { bundle, issuer: signer } };
        const revision = await repository.apply({ nodeKeys: { previous, next } }, options);
        return revision === undefined ? undefined : { value: revision };
      });
    },
    async certifyOwnNode({ requestPem, ...node }, options) {
      const request = await issuer.readRequest(requestPem, "node");
      await addNodeKey(node.nodeId, request, options, async () => ({}));
      return issuer.forNode(request, node, options);
    },
  };
}

function checkNode({ nodeId, addresses }: NodeSubject): NodeSubject {
  if (addresses.length > MAXIMUM_CERTIFIED_ADDRESSES) {
    throw invalid(
      "addresses",
      `${addresses.length} addresses are too many`,
      `Give at most ${MAXIMUM_CERTIFIED_ADDRESSES}.`,
    );
  }
  return { nodeId: parseNodeId(nodeId, "nodeId"), addresses };
}

/** Such a machine must not inherit the place of a server, or of a node that may become one. */
function checkNeverServer(
  view: ReturnType<MembershipOptions["view"]>,
  nodeId: string,
  nowMs: number,
  previous?: NodeKeys,
): void {
  if (!isServer(view, nodeId, nowMs) && (previous === undefined || view.policy(nodeId)?.barredFromConsensus === true))
    return;
  throw new BlixardError("NODE_ID_TAKEN", `node ${nodeId} is a server or may become one, but the token forbids that`, {
    field: "nodeId",
    hint: `Choose another node.id, or run \`blixard cluster remove ${nodeId}\` first.`,
  });
}

/** @param ownId the node that the token is for, or that has used it */
function checkNodeId(nodeId: string, ownId: string | undefined, previous: NodeKeys | undefined): void {
  if (ownId === nodeId) return;
  if (ownId !== undefined) {
    throw new BlixardError("TOKEN_INVALID", `the token is for node ${ownId}, not for ${nodeId}`, {
      hint: `Set node.id = "${ownId}", or create another token: \`blixard cluster token create --role node\`.`,
    });
  }
  if (previous === undefined) return;
  throw new BlixardError("NODE_ID_TAKEN", `the cluster has a node ${nodeId} already`, {
    field: "nodeId",
    hint: `Choose another node.id. To replace that node: \`blixard cluster token create --role node --name ${nodeId}\`.`,
  });
}
