/**
 * A credential is a whole login in one line, for pipelines and other programs that keep no state:
 *
 *   blxc1.<private key>.<certificate>.<authority>[.<authority>]@HOST:PORT[@HOST:PORT]
 *
 * The parts are DER in base64url. CI systems can hide a value with only these characters in their logs, and users can
 * change the addresses. A bearer token would be shorter, but a node that passes a call on could then act as the user.
 * The client for programs uses this too, so it runs on Node.js 20.
 */
import { createPrivateKey, X509Certificate } from "node:crypto";
import { BlixardError, unlessThrown } from "#base/errors.ts";
import { Secret } from "#base/secret.ts";
import { parseServerAddress } from "#base/url-parts.ts";
import { isIssuedBy, splitCertificates } from "./identify-peer.ts";
import { readSpiffeId } from "./spiffe-id.ts";
import type { TrustMaterial } from "./trust-material.ts";

export interface Credential {
  readonly clusterId: string;
  readonly trust: TrustMaterial;
  /** `host:port` */
  readonly servers: readonly string[];
}

const PREFIX = "blxc1";
/** A credential has about 1,400 characters, and 600 more while the cluster has two authorities. */
const MAXIMUM_LENGTH = 8_192;

export function formatCredential({ trust, servers }: Omit<Credential, "clusterId">): Secret {
  const key = createPrivateKey(trust.privateKeyPem.reveal()).export({ format: "der", type: "pkcs8" });
  const certificates = [new X509Certificate(trust.certificatePem), ...splitCertificates(trust.authoritiesPem)];
  const parts = [key, ...certificates.map(({ raw }) => raw)].map((part) => part.toString("base64url"));
  return new Secret([[PREFIX, ...parts].join("."), ...servers].join("@"));
}

/**
 * Editors and forms add line breaks and quotes, so these are ignored.
 * @param source names the text in errors, which never repeat it
 * @throws BlixardError CERTIFICATE_INVALID
 */
export function parseCredential(text: string, source: string): Credential {
  const refuse = (problem: string, hint: string): never => {
    throw new BlixardError("CERTIFICATE_INVALID", `${source} ${problem}`, { hint });
  };
  const copyAll = "Copy the whole line that `blixard access create NAME --role ROLE --credential` prints.";
  const [content = "", ...servers] = text.replaceAll(/[\s"']/g, "").split("@");
  const [prefix, ...parts] = content.split(".");
  if (prefix === "blx1") return refuse("has a token, which only works with `blixard login`", copyAll);
  const login = prefix === PREFIX && text.length <= MAXIMUM_LENGTH ? unlessThrown(() => readLogin(parts)) : undefined;
  if (login === undefined) return refuse("is not a complete credential", copyAll);
  if (servers.length === 0 || servers.some((server) => parseServerAddress(server) === undefined))
    return refuse("does not end with valid addresses", "End it with @HOST:PORT, once for each server.");
  return { ...login, servers };
}

function readLogin(parts: readonly string[]): Omit<Credential, "servers"> | undefined {
  const [der = Buffer.alloc(0), ...others] = parts.map((part) => Buffer.from(part, "base64url"));
  const key = createPrivateKey({ key: der, format: "der", type: "pkcs8" });
  const [own, ...authorities] = others.map((raw) => new X509Certificate(raw));
  if (own?.checkPrivateKey(key) !== true) return undefined;
  const issuer = authorities.find((authority) => isIssuedBy(own, authority));
  const clusterId = readSpiffeId(own)?.clusterId;
  if (issuer === undefined || clusterId === undefined) return undefined;
  const trust = {
    privateKeyPem: new Secret(key.export({ format: "pem", type: "pkcs8" })),
    certificatePem: own.toString() + issuer.toString(),
    authoritiesPem: authorities.map((authority) => authority.toString()).join(""),
  };
  return { clusterId, trust };
}
