/** Finds the node's own certificates, and reads PEM files that the configuration names. */
import { readFile } from "node:fs/promises";
import { join } from "node:path";
import type { ClientTls } from "#base/client-tls.ts";
import { BlixardError } from "#base/errors.ts";
import { Secret } from "#base/secret.ts";
import { type TrustFiles, trustFilesIn } from "#trust/trust-material.ts";

/** @param name `node` for the API port, `peer` for etcd */
export function ownTrustFiles(dataDir: string, name: "node" | "peer"): TrustFiles {
  return trustFilesIn(join(dataDir, "trust"), name);
}

export interface ClientTlsFiles {
  readonly caFile: string | undefined;
  readonly certificateFile: string | undefined;
  readonly keyFile: string | undefined;
}

/** Undefined if neither authorities nor a certificate are configured. @throws BlixardError CONFIG_UNREADABLE */
export async function readClientTls(files: ClientTlsFiles): Promise<ClientTls | undefined> {
  const authorities = await readPem(files.caFile);
  const certificate = await readPem(files.certificateFile);
  const key = await readPem(files.keyFile);
  if (authorities === undefined && certificate === undefined) return undefined;
  return {
    certificateAuthorities: authorities,
    clientCertificate: certificate,
    clientKey: key === undefined ? undefined : new Secret(key),
  };
}

/** @throws BlixardError CONFIG_UNREADABLE */
export async function readPem(path: string | undefined): Promise<string | undefined> {
  if (path === undefined) return undefined;
  try {
    return await readFile(path, "utf8");
  } catch (error) {
    throw new BlixardError("CONFIG_UNREADABLE", `cannot read ${path}`, {
      cause: error,
      hint: "Check the path and that the node's user may read it.",
    });
  }
}
