/** MembershipService: how nodes get and renew their certificates, and check those of their callers. */
import type { ServiceImpl } from "@connectrpc/connect";
import type { MembershipService, PresentedKey } from "#gen/api/blixard/node/v1/membership_pb.ts";
import { CallerRole } from "#gen/api/blixard/v1/method_rules_pb.ts";
import { roleOfKey } from "#control/access/role-of-key.ts";
import { accessLimits } from "#model/access/access.ts";
import { invalid } from "#model/names.ts";
import { readBack } from "#store/cache/read-back.ts";
import type { IssuedCertificate } from "#trust/certificate-renewer.ts";
import type { PeerIdentity } from "#trust/spiffe-id.ts";
import { grantsToMessage } from "#wire/enum-codec.ts";
import { callingKey, callingNode } from "../call/call.ts";
import type { ServerPorts } from "../ports.ts";
import { createServerKeyHandler } from "./secret/key-handler.ts";

export function createMembershipHandler(ports: ServerPorts): ServiceImpl<typeof MembershipService> {
  const { membership, contact, cache, clock } = ports;
  return {
    async join({ token, nodeId, certificateRequest, addresses, version }, { signal }) {
      const input = { token, nodeId, addresses, version, requestPem: certificateRequest };
      const joined = await membership.join(input, { signal });
      // The node's next call follows at once.
      await readBack(cache, clock, joined.revision, signal);
      return welcomeMessage(ports, joined);
    },
    async renew({ certificateRequest, addresses }, { signal, values }) {
      const input = { nodeId: callingNode(values), addresses, requestPem: certificateRequest };
      return certificateToMessage(await membership.renew({ ...input, heldKey: callingKey(values) }, { signal }));
    },
    async certifyMember({ certificateRequest, addresses }, { signal, values }) {
      const input = { nodeId: callingNode(values), addresses, requestPem: certificateRequest };
      return certificateToMessage(await membership.certifyMember(input, { signal }));
    },
    ...createServerKeyHandler(ports),
    async reportTrust({ trust = { bundle: "", issuer: "" } }, { signal, values }) {
      await membership.reportTrust(callingNode(values), "trust", trust, { signal });
      return {};
    },
    listServers: () => ({ servers: contact.serverAddresses() }),
    checkQuorum: () => ({ nodeId: ports.nodeId, hasQuorum: cache.outdatedSinceMs() === undefined }),
    checkKeys({ keys }) {
      if (keys.length > accessLimits.checkedKeys) {
        throw invalid("keys", `${keys.length} keys are too many`, `Send at most ${accessLimits.checkedKeys}.`);
      }
      const view = cache.snapshot();
      const grants = keys.map(({ owner, fingerprint }) => {
        const access = roleOfKey(view, { identity: identityOf(owner), fingerprint }, clock.now());
        if (access === "server") return { role: CallerRole.SERVER };
        return access === "node" ? { role: CallerRole.NODE } : grantsToMessage(access ?? { role: undefined });
      });
      return { grants, accessRevision: view.accessRevision };
    },
  };
}

function identityOf(owner: PresentedKey["owner"]): PeerIdentity {
  return owner.case === "nodeId" ? { kind: "node", nodeId: owner.value } : { kind: "user", name: owner.value ?? "" };
}

export function certificateToMessage({ certificatePem, authoritiesPem }: IssuedCertificate) {
  return { certificate: certificatePem, authorities: authoritiesPem };
}

/** A node that joins and a user who logs in get the same facts about the cluster. */
export function welcomeMessage({ contact }: ServerPorts, issued: IssuedCertificate) {
  const { clusterId, clusterName } = contact;
  return { ...certificateToMessage(issued), clusterId, clusterName, servers: contact.serverAddresses() };
}
