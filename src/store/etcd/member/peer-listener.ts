/**
 * Listener for other members of the cluster, with mutual TLS on a separate port.
 *
 * Members identify each other by certificate alone, because the authority for peers signs only servers. etcd could also
 * compare the caller's address with its certificate, but machines have several addresses.
 */

import { constants } from "node:fs";
import { access, readFile } from "node:fs/promises";
import { BlixardError } from "#base/errors.ts";
import { formatSocketAddress } from "#base/url-parts.ts";

export interface PeerListener {
  /** An address of this machine, or a wildcard. */
  readonly host: string;
  readonly port: number;
  /** Address for other members: an IP address or name in its certificate. */
  readonly advertisedHost: string;
  readonly tls: PeerTlsFiles;
}

/**
 * PEM files. etcd reads the certificate and key again for every connection, so they can be replaced at run time. It
 * reads the authorities only when it starts (`authority-reloader.ts`).
 */
export interface PeerTlsFiles {
  /** Everyone with a certificate from these authorities is a peer, so they must not sign anything else. */
  readonly certificateAuthoritiesFile: string;
  /** The member uses this certificate as a server and as a client. */
  readonly certificateFile: string;
  readonly keyFile: string;
}

/** URL of the member in the cluster. */
export function peerUrlOf({ advertisedHost, port }: Pick<PeerListener, "advertisedHost" | "port">): string {
  return `https://${formatSocketAddress({ host: advertisedHost, port })}`;
}

/** PEM. Undefined if the file does not exist. */
export async function readAuthorities({ tls }: PeerListener): Promise<string | undefined> {
  return readFile(tls.certificateAuthoritiesFile, "utf8").catch(() => undefined);
}

/** Without them, a member would not start again. @throws BlixardError CONFIG_INVALID */
export async function checkPeerFiles({ tls }: PeerListener): Promise<void> {
  try {
    await Promise.all(Object.values(tls).map((path: string) => access(path, constants.R_OK)));
  } catch (cause) {
    throw new BlixardError("CONFIG_INVALID", "this node has no certificate for other members yet", { cause });
  }
}
