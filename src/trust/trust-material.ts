/**
 * Key, certificate and trusted authorities of one side of a TLS connection. They are stored in two PEM files that other
 * tools (etcd, curl, openssl) can read:
 *
 *   <name>.pem               private key, certificate, its authority; replaced as one
 *   <name>-authorities.pem   whom it trusts
 *   <name>-requested.pem     private key, until the first certificate for it has arrived
 */
import { X509Certificate, createPrivateKey } from "node:crypto";
import { chmod, mkdir, readFile } from "node:fs/promises";
import { join } from "node:path";
import { BlixardError, unlessThrown } from "#base/errors.ts";
import { Secret } from "#base/secret.ts";
import { systemCodeOf } from "#base/system-error.ts";
import { replaceDurableFile, replaceLinkedFile } from "#process/durable-file.ts";
import { toStorageError } from "#process/storage-error.ts";
import { splitCertificates } from "./identify-peer.ts";
import { createKeyPair } from "./key-pair.ts";

export interface TrustMaterial {
  /** The certificate, followed by its authority. */
  readonly certificatePem: string;
  readonly privateKeyPem: Secret;
  readonly authoritiesPem: string;
}

export interface TrustFiles {
  readonly directory: string;
  readonly identityFile: string;
  readonly authoritiesFile: string;
  readonly requestedKeyFile: string;
}

/** @param name `node` for the API port, `peer` for etcd, `user` for a user */
export function trustFilesIn(directory: string, name: "node" | "peer" | "user"): TrustFiles {
  return {
    directory,
    identityFile: join(directory, `${name}.pem`),
    authoritiesFile: join(directory, `${name}-authorities.pem`),
    requestedKeyFile: join(directory, `${name}-requested.pem`),
  };
}

/** @throws BlixardError DISK_FULL, DATA_DIRECTORY_UNUSABLE */
async function ensureDirectory({ directory }: TrustFiles): Promise<void> {
  try {
    await mkdir(directory, { recursive: true, mode: 0o700 });
    await chmod(directory, 0o700);
  } catch (error) {
    throw toStorageError(error);
  }
}

/**
 * The key of an earlier request whose certificate has not arrived, or a new one. It is stored before the request, because
 * the answer can be lost, and only the same key can use a token again. Delete the file when the certificate is stored.
 * @throws BlixardError DISK_FULL, DATA_DIRECTORY_UNUSABLE
 */
export async function ensureRequestedKey(files: TrustFiles): Promise<Pick<TrustMaterial, "privateKeyPem">> {
  const stored = await readOptional(files.requestedKeyFile);
  if (stored !== undefined && unlessThrown(() => createPrivateKey(stored)))
    return { privateKeyPem: new Secret(stored) };
  const { privateKeyPem } = createKeyPair();
  await ensureDirectory(files);
  await replaceDurableFile(files.requestedKeyFile, privateKeyPem.reveal());
  return { privateKeyPem };
}

/** @throws BlixardError DISK_FULL, DATA_DIRECTORY_UNUSABLE */
export async function writeTrustMaterial(files: TrustFiles, material: TrustMaterial): Promise<void> {
  await ensureDirectory(files);
  // The authorities first: after a crash in between, both the old and the new certificate are still trusted.
  await replaceLinkedFile(files.authoritiesFile, material.authoritiesPem);
  await replaceLinkedFile(files.identityFile, material.privateKeyPem.reveal() + material.certificatePem);
}

/**
 * Undefined when there is none, or when it is damaged: for owners who can get another certificate.
 * @throws BlixardError DATA_DIRECTORY_UNUSABLE
 */
export async function readIntactTrustMaterial(files: TrustFiles): Promise<TrustMaterial | undefined> {
  try {
    return await readTrustMaterial(files);
  } catch (error) {
    if (error instanceof BlixardError && error.code === "DATA_DIRECTORY_CORRUPT") return undefined;
    throw error;
  }
}

/**
 * Undefined when there is none.
 * @throws BlixardError DATA_DIRECTORY_CORRUPT if the files do not match; DATA_DIRECTORY_UNUSABLE
 */
export async function readTrustMaterial(files: TrustFiles): Promise<TrustMaterial | undefined> {
  const identity = await readOptional(files.identityFile);
  const authoritiesPem = await readOptional(files.authoritiesFile);
  if (identity === undefined) return undefined;
  const keyEnd = /-----END (?:EC )?PRIVATE KEY-----\n?/.exec(identity);
  const end = keyEnd === null ? 0 : keyEnd.index + keyEnd[0].length;
  const material = { privateKeyPem: new Secret(identity.slice(0, end)), certificatePem: identity.slice(end) };
  if (authoritiesPem !== undefined && isValid({ ...material, authoritiesPem })) return { ...material, authoritiesPem };
  throw new BlixardError(
    "DATA_DIRECTORY_CORRUPT",
    `${files.identityFile} does not contain a key and its certificate, or ${files.authoritiesFile} no authority`,
    { hint: "Restore only these two files from a backup. Or delete them, and join the cluster again with a token." },
  );
}

/** Without an authority, nobody would be trusted. The other side checks who issued the certificate. */
function isValid({ privateKeyPem, certificatePem, authoritiesPem }: TrustMaterial): boolean {
  try {
    const isKeyOfCertificate = new X509Certificate(certificatePem).checkPrivateKey(
      createPrivateKey(privateKeyPem.reveal()),
    );
    return isKeyOfCertificate && splitCertificates(authoritiesPem).length > 0;
  } catch {
    return false;
  }
}

async function readOptional(path: string): Promise<string | undefined> {
  try {
    return await readFile(path, "utf8");
  } catch (error) {
    if (systemCodeOf(error) === "ENOENT") return undefined;
    throw toStorageError(error);
  }
}
