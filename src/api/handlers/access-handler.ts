/** AccessService. `control/` makes all decisions. */
import { X509Certificate } from "node:crypto";
import { create } from "@bufbuild/protobuf";
import { durationMs } from "@bufbuild/protobuf/wkt";
import type { ServiceImpl } from "@connectrpc/connect";
import {
  type AccessService,
  TokenSchema,
  type User as UserMessage,
  UserSchema,
} from "#gen/api/blixard/v1/access_pb.ts";
import type { CallerRole } from "#gen/api/blixard/v1/method_rules_pb.ts";
import { roleOfKey } from "#control/access/role-of-key.ts";
import { type AccessToken, type TokenRole, tokenRoles, type User } from "#model/access/access.ts";
import { BlixardError } from "#base/errors.ts";
import { invalid } from "#model/names.ts";
import { type UserRole, userRoles } from "#model/access/principal.ts";
import { readBack } from "#store/cache/read-back.ts";
import { vouchForAgent } from "#trust/agent-proof.ts";
import { optionalTimeToMessage, timeToMessage } from "#wire/common-codec.ts";
import { grantsToMessage, tokenRoleCodec } from "#wire/enum-codec.ts";
import { mapModel } from "#wire/mapping.ts";
import { callingKey, callKey, principalOf } from "../call/call.ts";
import type { ServerPorts } from "../ports.ts";
import { certificateToMessage, welcomeMessage } from "./membership-handler.ts";

const MAXIMUM_NONCE_LENGTH = 64;

export function createAccessHandler(ports: ServerPorts): ServiceImpl<typeof AccessService> {
  const { access, contact, cache, clock } = ports;
  const secretOf = (text: { reveal(): string }, address = contact.publicAddress ?? contact.ownAddress()): string =>
    `${text.reveal()}@${address}`;
  const serversForUsers = (): string[] => [...cache.snapshot().publicServerAddresses(), ...contact.serverAddresses()];
  const userToMessage = (user: User): UserMessage => toUserMessage(user, clock.now());

  const hasAdmin = (): boolean => access.listUsers().some(({ role }) => role === "admin");
  return {
    async createToken({ role, projects, rights, neverServer, name, lifetime, operationId }, { signal }) {
      const lifetimeMs = lifetime && durationMs(lifetime);
      const input = { role: parseTokenRole(role), projects, rights, neverServer, name: name || undefined, lifetimeMs };
      const { text, token } = await access.createToken(input, { operationId, signal });
      const secret = input.role === "node" ? secretOf(text, contact.ownAddress()) : secretOf(text);
      return { token: toTokenMessage(token), secret };
    },
    listTokens: async (_, { signal }) => ({ tokens: (await access.listTokens({ signal })).map(toTokenMessage) }),
    async revokeToken({ tokenId, operationId }, { signal }) {
      await access.revokeToken(tokenId, { operationId, signal });
      return {};
    },
    async createUser({ name, role, projects, rights, tokenLifetime, credential: asked, operationId }, { signal }) {
      const lifetimeMs = tokenLifetime && durationMs(tokenLifetime);
      const credential = asked && {
        requestPem: asked.certificateRequest,
        lifetimeMs: asked.lifetime && durationMs(asked.lifetime),
      };
      const hadAdmin = hasAdmin();
      const created = await access.createUser(
        { name, role: parseUserRole(role), projects, rights, lifetimeMs, credential },
        { operationId, signal },
      );
      await readBack(cache, clock, created.revision, signal);
      return {
        user: userToMessage(created.user),
        token: toTokenMessage(created.token),
        ...(created.credential === undefined
          ? { secret: secretOf(created.text) }
          : { credential: { ...welcomeMessage(ports, created.credential), servers: serversForUsers() } }),
        wasLastAdmin: hadAdmin && !hasAdmin(),
      };
    },
    listUsers: () => ({ users: access.listUsers().map(userToMessage) }),
    async revokeUser({ name, projects, operationId }, { signal }) {
      const hadAdmin = hasAdmin();
      await readBack(cache, clock, await access.revokeUser(name, { projects, operationId, signal }), signal);
      return { wasLastAdmin: hadAdmin && !hasAdmin() };
    },
    async login({ token, certificateRequest, proposedName }, { signal }) {
      const login = await access.login({ token, requestPem: certificateRequest, proposedName }, { signal });
      // The user's next call follows at once.
      await readBack(cache, clock, login.revision, signal);
      return { ...welcomeMessage(ports, login), servers: serversForUsers(), user: userToMessage(login.user) };
    },
    getCaller(_, { values }) {
      const principal = principalOf(values);
      const user = principal.kind === "user" ? principal : undefined;
      const nodes = cache.snapshot().nodes();
      return {
        user: user?.name ?? "",
        grants: grantsToMessage(user ?? { role: principal.kind === "owner" ? "admin" : undefined }),
        clusterHasOneNode: nodes.filter(({ removed }) => !removed).length === 1,
      };
    },
    async moveLogin({ name, publicKey, signature }, { signal }) {
      const moved = await access.move(name, { publicKey, signature }, { signal });
      const successions = moved.successions.map((each) => ({
        certificate: each.certificatePem,
        signature: each.signature,
      }));
      return { certificate: moved.certificatePem, successions };
    },
    getNodeProof({ nodeId, keyFingerprint, nonce }) {
      if (nonce.length > MAXIMUM_NONCE_LENGTH)
        throw invalid("nonce", "the nonce is too long", `Send at most ${MAXIMUM_NONCE_LENGTH} characters.`);
      const key = { identity: { kind: "node", nodeId }, fingerprint: keyFingerprint } as const;
      if (roleOfKey(cache.snapshot(), key, clock.now()) !== undefined)
        return vouchForAgent(contact.certificate(), { nodeId, keyFingerprint, nonce });
      throw new BlixardError("CERTIFICATE_INVALID", "no node of the cluster has this key", {
        hint: "The node may have been removed. Call a server.",
      });
    },
    async renewLogin({ certificateRequest }, { signal, values }) {
      const { principal, certificate } = values.get(callKey)?.caller ?? {};
      if (principal?.kind !== "user" || certificate === undefined) {
        throw new BlixardError("PERMISSION_DENIED", "only a user with a certificate can renew it", {
          hint: "Log in first: `blixard login TOKEN@HOST:PORT`.",
        });
      }
      const key = certificateRequest || new X509Certificate(certificate).publicKey;
      const renewed = await access.renew(principal.name, callingKey(values), key, { signal });
      await readBack(cache, clock, renewed.revision, signal);
      return { ...certificateToMessage(renewed), servers: serversForUsers() };
    },
  };
}

function parseTokenRole(wire: CallerRole): TokenRole {
  return tokenRoleCodec.fromWire(wire) ?? refuseRole(tokenRoles);
}

function parseUserRole(wire: CallerRole): UserRole {
  const role = tokenRoleCodec.fromWire(wire);
  return role === undefined || role === "node" ? refuseRole(userRoles) : role;
}

function refuseRole(roles: readonly string[]): never {
  throw invalid("role", "the role is missing, or cannot be assigned", `Use one of ${roles.join(", ")}.`);
}

const toTokenMessage = mapModel<AccessToken>().oneWayTo(TokenSchema, {
  tokenId: { property: "id" },
  role: tokenRoleCodec,
  usedBy: { property: "use", toWire: (use: { readonly name: string }) => use.name },
});

function toUserMessage(user: User, nowMs: number): UserMessage {
  const { name, createTimeMs, keys } = user;
  const expireTimesMs = keys.map(({ expireTimeMs }) => expireTimeMs).filter((timeMs) => timeMs > nowMs);
  return create(UserSchema, {
    name,
    ...grantsToMessage(user),
    createTime: timeToMessage(createTimeMs),
    deviceCount: expireTimesMs.length,
    expireTime: optionalTimeToMessage(expireTimesMs.length === 0 ? undefined : Math.max(...expireTimesMs)),
  });
}
