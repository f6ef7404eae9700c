/** Exchanges tokens for personal certificates, and renews these. access.ts creates the tokens. */
import type { KeyObject } from "node:crypto";
import { accessLimits, addKey, type CertifiedKey, grantRole, type User } from "#model/access/access.ts";
import type { Succession } from "#model/access/authority.ts";
import type { Clock } from "#base/clock.ts";
import { BlixardError } from "#base/errors.ts";
import { parseUserName } from "#model/names.ts";
import type { AccessRepository } from "#store/repositories/access-repository.ts";
import { settle } from "#store/kv/compare-and-swap.ts";
import type { CallOptions } from "#store/kv/key-value-store.ts";
import type { WatchCache } from "#store/cache/watch-cache.ts";
import type { IssuedCertificate } from "#trust/certificate-renewer.ts";
import { checkToken, parseJoinToken } from "#trust/join-token.ts";
import { signingAuthority } from "#trust/authority-rotation.ts";
import { type MoveProof, readProvenKey } from "#trust/succession.ts";
import type { CertificateIssuer } from "./certificate-issuer.ts";

export interface LoginInput {
  readonly token: string;
  readonly requestPem: string;
  /** Name, or beginning of the name, for a new user. */
  readonly proposedName: string;
}

export interface Login extends IssuedCertificate {
  readonly user: User;
  readonly revision: bigint;
}

export interface Logins {
  /** @throws BlixardError TOKEN_INVALID, INVALID_ARGUMENT, TOO_MANY_REQUESTS, STORE_* */
  login(input: LoginInput, options?: CallOptions): Promise<Login>;
  /**
   * Issues another certificate for an existing user.
   * @param heldKey fingerprint of the caller's key. A later user with the same name does not have it
   * @throws BlixardError TOKEN_INVALID if the user was revoked; PERMISSION_DENIED for a credential; STORE_*
   */
  renew(userName: string, heldKey: string, key: string | KeyObject, options?: CallOptions): Promise<Login>;
  /**
   * Issues another certificate for a key on record, after the authority of its certificate was replaced. That
   * certificate proves nothing, because a thief may have the authority's key.
   * @throws BlixardError CERTIFICATE_INVALID, STORE_*
   */
  move(userName: string, proof: MoveProof, options?: CallOptions): Promise<MovedLogin>;
}

export interface MovedLogin extends Login {
  readonly successions: readonly Succession[];
}

export interface LoginsOptions {
  readonly repository: AccessRepository;
  readonly issuer: CertificateIssuer;
  readonly cache: Pick<WatchCache, "snapshot">;
  readonly clock: Clock;
}

export function createLogins({ repository, issuer, cache, clock }: LoginsOptions): Logins {
  async function findFreeName(proposed: string, options?: CallOptions): Promise<string> {
    for (let number = 1; ; number++) {
      const name = number === 1 ? proposed : `${proposed.slice(0, 56)}-${number}`;
      if ((await repository.user(name, options)) === undefined) return name;
    }
  }

  return {
    async login(input, options) {
      const { id, secret } = parseJoinToken(input.token);
      const request = await issuer.readRequest(input.requestPem, "user");
      const proposedName = parseUserName(input.proposedName, "proposedName");
      const { key } = request;
      const entered = await settle("log in", async () => {
        const nowMs = clock.now();
        const claim = { secret, wants: "user", keyFingerprint: key.fingerprint, nowMs } as const;
        const stored = checkToken(await repository.token(id, options), claim);
        const token = stored.value;
        const { role } = token;
        if (role === "node") throw new Error("a token for a machine was accepted for a login");
        const ownName = token.use?.name ?? token.name;
        const name = ownName ?? (await findFreeName(proposedName, options));
        const previous = await repository.user(name, options);
        if (ownName !== undefined && previous === undefined) throw wasRevoked(name);
        // A token without a name must not give access to an existing user or node.
        if (ownName === undefined && previous !== undefined) return undefined;
        if (previous === undefined) checkUserCount(cache);
        const user: User = {
          createTimeMs: nowMs,
          ...(previous?.value ?? grantRole(undefined, role, token)),
          name,
          keys: addKey(previous?.value.keys ?? [], key),
        };
        const use = token.use ?? { timeMs: nowMs, name, keyFingerprint: key.fingerprint };
        const change = { token: { previous: stored, next: { ...token, use } }, user: { previous, next: user } };
        const revision = await repository.apply(change, options);
        return revision === undefined ? undefined : { value: { user, revision } };
      });
      return { ...entered, ...(await issuer.forUser(request, entered.user.name, options)) };
    },
    async renew(userName, heldKey, key, options) {
      const request = await issuer.readRequest(key, "user");
      const renewed = await settle("renew a login", async () => {
        const previous = await repository.user(userName, options);
        const held = previous?.value.keys.find(({ fingerprint }) => fingerprint === heldKey);
        if (previous === undefined || held === undefined) throw wasRevoked(userName);
        if (held.isCredential === true) throw cannotRenew(userName);
        const user = { ...previous.value, keys: addKey(previous.value.keys, request.key) };
        const revision = await repository.apply({ user: { previous, next: user } }, options);
        return revision === undefined ? undefined : { value: { user, revision } };
      });
      return { ...renewed, ...(await issuer.forUser(request, userName, options)) };
    },
    async move(reference, proof, options) {
      const name = parseUserName(reference);
      const { nodes, successions } = await issuer.authorities(options);
      const publicKey = readProvenKey(proof, signingAuthority(nodes, clock.now()));
      if (publicKey === undefined || successions.length === 0) throw cannotMove();
      const request = await issuer.readRequest(publicKey, "user");
      const isOnRecord = ({ fingerprint, expireTimeMs }: CertifiedKey): boolean =>
        fingerprint === request.key.fingerprint && expireTimeMs > clock.now();
      const { key, ...moved } = await settle("move a login", async () => {
        const previous = await repository.user(name, options);
        const held = previous?.value.keys.find(isOnRecord);
        if (previous === undefined || held === undefined) throw cannotMove();
        // A credential moves again with each command, so it still counts as one that has not moved.
        if (held.isCredential === true)
          return { value: { user: previous.value, revision: previous.modRevision, key: held } };
        const user = { ...previous.value, keys: addKey(previous.value.keys, request.key) };
        const revision = await repository.apply({ user: { previous, next: user } }, options);
        return revision === undefined ? undefined : { value: { user, revision, key: request.key } };
      });
      return { ...moved, successions, ...(await issuer.forUser({ publicKey, key }, name, options)) };
    },
  };
}

/** Call this before a new user is written. @throws BlixardError TOO_MANY_REQUESTS */
export function checkUserCount(cache: Pick<WatchCache, "snapshot">): void {
  if (cache.snapshot().users.size < accessLimits.users) return;
  throw new BlixardError("TOO_MANY_REQUESTS", `there are ${accessLimits.users} users already`, {
    hint: "Revoke users that are no longer needed; `blixard access list` shows them.",
  });
}

/** Anybody may ask, so the error does not say whether the user exists. */
function cannotMove(): BlixardError {
  return new BlixardError("CERTIFICATE_INVALID", "this login cannot move to a new certificate authority", {
    hint: "Log in again with a new token: `blixard login TOKEN@HOST:PORT`.",
  });
}

/** Otherwise, a thief could outlast the lifetime that an admin has chosen. */
function cannotRenew(name: string): BlixardError {
  return new BlixardError("PERMISSION_DENIED", "a credential cannot be renewed", {
    hint: `An admin can create another one: \`blixard access create ${name} --role ROLE --project PROJECT --credential\`.`,
  });
}

function wasRevoked(name: string): BlixardError {
  return new BlixardError("TOKEN_INVALID", `the token is for user ${name}, who was revoked`, {
    hint: `An admin can restore the access: \`blixard access create ${name} --role ROLE\`.`,
  });
}
