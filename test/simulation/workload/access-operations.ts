/** Tokens, users and logins, with real certificates. Their random secrets stay out of the history. */
import { X509Certificate } from "node:crypto";
import type { Secret } from "#base/secret.ts";
import { AccessService, type Token } from "#gen/api/blixard/v1/access_pb.ts";
import { ClusterService } from "#gen/api/blixard/v1/cluster_pb.ts";
import { CallerRole } from "#gen/api/blixard/v1/method_rules_pb.ts";
import { createKeyPair } from "#trust/key-pair.ts";
import { proveKey } from "#trust/succession.ts";
import { createCertificateRequest } from "#trust/x509.ts";
import type { Credentials } from "../world/api-listener.ts";
import { computeCryptoInline } from "../world/inline-crypto.ts";
import { type Operation, operation, pickAny, type Scene } from "./operation.ts";

interface Wallet {
  readonly tokens: { readonly id: string; readonly secret: string }[];
  readonly logins: { readonly name: string; readonly credentials: Credentials; readonly key: Secret }[];
}

const { method } = AccessService;
const USER_NAMES = ["first", "second"];
const ANONYMOUS = { kind: "anonymous" } as const;
const wallets = new WeakMap<Scene, Wallet>();
const walletOf = (scene: Scene): Wallet => wallets.getOrInsertComputed(scene, () => ({ tokens: [], logins: [] }));

await computeCryptoInline();
const { privateKeyPem: key } = createKeyPair();
const certificateRequest = await createCertificateRequest(key);

function keepToken(scene: Scene, answer: { token?: Token | undefined; secret: string } | undefined): void {
  if (answer?.token !== undefined)
    walletOf(scene).tokens.push({ id: answer.token.tokenId, secret: answer.secret.replace(/@.*/, "") });
}

export const accessOperations: readonly Operation[] = [
  operation(method.createToken, 0.3, (scene) => ({
    request: { role: CallerRole.VIEWER },
    announce: () => (outcome) => keepToken(scene, outcome.kind === "done" ? outcome.answers[0] : undefined),
  })),
  operation(method.createUser, 0.3, (scene) => ({
    request: { name: scene.random.pick(USER_NAMES), role: CallerRole.OPERATOR, projects: ["team"] },
    announce: () => (outcome) => keepToken(scene, outcome.kind === "done" ? outcome.answers[0] : undefined),
  })),
  operation(method.revokeToken, 0.3, (scene) => {
    const token = pickAny(scene.random, walletOf(scene).tokens);
    return token && { request: { tokenId: token.id }, summary: "" };
  }),
  operation(method.revokeUser, 0.3, ({ cluster, random }) => {
    const name = pickAny(
      random,
      cluster
        .view()
        .users.values()
        .flatMap((user) => (user.createTimeMs === 0 ? [] : [user.name])),
    );
    return name === undefined ? undefined : { request: { name } };
  }),
  operation(method.login, 2, (scene) => {
    const token = walletOf(scene).tokens.pop();
    return (
      token && {
        request: { token: token.secret, certificateRequest, proposedName: "visitor" },
        credentials: ANONYMOUS,
        summary: "",
        announce: () => (outcome) => {
          const [answer] = outcome.kind === "done" ? outcome.answers : [];
          if (answer === undefined) return;
          const credentials = { kind: "user", certificate: new X509Certificate(answer.certificate).raw } as const;
          walletOf(scene).logins.push({ name: answer.user?.name ?? "", credentials, key });
        },
      }
    );
  }),
  operation(method.renewLogin, 1, (scene) => {
    const login = pickAny(scene.random, walletOf(scene).logins);
    return login && { request: { certificateRequest }, credentials: login.credentials, summary: login.name };
  }),
  operation(method.moveLogin, 0.5, (scene) => {
    const login = pickAny(scene.random, walletOf(scene).logins);
    const authority = scene.cluster.view().authorities.nodes.at(-1);
    if (login === undefined || authority === undefined) return undefined;
    return {
      request: { name: login.name, ...proveKey(login.key, authority) },
      credentials: ANONYMOUS,
      summary: login.name,
    };
  }),
  operation(ClusterService.method.replaceClusterKey, 0.5, () => ({ request: {} })),
  operation(ClusterService.method.saveClusterKey, 0.2, () => ({ request: {} })),
  operation(ClusterService.method.replaceAuthorities, 0.2, () => ({ request: {} })),
];
