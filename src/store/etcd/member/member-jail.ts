/**
 * Puts a member into the jail. It sees its data, and two folders of the run directory:
 *
 *   etcd/        its working directory, with its sockets
 *   etcd-tls/    copies of its certificates. The originals lie beside the node's other keys
 *
 * A mount of a single certificate would not follow a renewal. The user is fixed, because the data outlives the node's
 * records. The member is killed when its daemon dies, so a leader cannot hand over then.
 */
import { chmodSync, chownSync, lchownSync, linkSync, lstatSync, mkdirSync, readdirSync } from "node:fs";
import { readFileSync, realpathSync, renameSync, rmSync, writeFileSync } from "node:fs";
import { join, resolve } from "node:path";
import { BlixardError } from "#base/errors.ts";
import type { FindToolOptions } from "#process/find-tool.ts";
import { jailProgram } from "#process/jail/jail.ts";
import { fixedUser, type JailUser } from "#process/jail/user-ids.ts";
import type { Logger } from "#telemetry/port.ts";
import { CLIENT_SOCKET_NAME } from "./etcd-arguments.ts";
import type { PeerListener } from "./peer-listener.ts";

export interface MemberJailOptions {
  readonly etcdPath: string;
  readonly tools: FindToolOptions;
  readonly runDir: string;
  readonly logger: Logger;
}

const FIRST_UNPRIVILEGED_PORT = 1024;
const CERTIFICATE_CHECK_MS = 1_000;

/** Copies renewed certificates into the jail until `close`. */
export function createMemberJail(options: MemberJailOptions, dataFolder: string) {
  const user = process.getuid?.() === 0 ? fixedUser("etcd") : undefined;
  const folder = resolve(options.runDir, "etcd");
  const tlsFolder = resolve(options.runDir, "etcd-tls");
  const identityFile = join(tlsFolder, "peer.pem");
  const authoritiesFile = join(tlsFolder, "authorities.pem");
  const socketPath = join(options.runDir, CLIENT_SOCKET_NAME);
  const copied = new Map<string, string>();
  const certificateWatch = setInterval(passOnCertificate, CERTIFICATE_CHECK_MS).unref();
  let listener: PeerListener | undefined;
  let hasCopyFailed = false;

  function copy(path: string, ...originals: readonly string[]): void {
    const text = [...new Set(originals)].map((original) => readFileSync(original, "utf8")).join("\n");
    if (copied.get(path) === text) return;
    writeFileSync(`${path}.new`, text, { mode: 0o600 });
    if (user !== undefined) chownSync(`${path}.new`, user.uid, user.gid);
    renameSync(`${path}.new`, path);
    copied.set(path, text);
  }

  function copyCertificates(): void {
    // One file, so that the member never reads a key with the wrong certificate.
    if (listener !== undefined) copy(identityFile, listener.tls.keyFile, listener.tls.certificateFile);
  }

  function passOnCertificate(): void {
    try {
      copyCertificates();
      hasCopyFailed = false;
    } catch (error) {
      if (!hasCopyFailed) options.logger.warn("the consensus member keeps its earlier certificate", {}, error);
      hasCopyFailed = true;
    }
  }

  function clear(): void {
    listener = undefined;
    copied.clear();
    for (const path of [socketPath, folder, tlsFolder]) rmSync(path, { recursive: true, force: true });
  }

  return {
    /** No member may run. Returns the listener with the files that the member can read. @throws file system errors */
    prepare(peers: PeerListener | undefined) {
      clear();
      mkdirSync(options.runDir, { recursive: true, mode: 0o711 });
      for (const path of [folder, tlsFolder]) mkdirSync(path, { mode: 0o700 });
      if (user !== undefined) {
        for (const path of [folder, realpathSync(dataFolder)]) handOver(path, user);
        chownSync(tlsFolder, 0, user.gid);
        chmodSync(tlsFolder, 0o750);
      }
      listener = peers;
      copyCertificates();
      if (peers !== undefined) copy(authoritiesFile, peers.tls.certificateAuthoritiesFile);
      const rules = {
        user,
        folder,
        writes: [dataFolder],
        reads: [tlsFolder],
        network: peers === undefined ? "none" : "host",
        capabilities: peers !== undefined && peers.port < FIRST_UNPRIVILEGED_PORT ? ["net_bind_service"] : [],
      } as const;
      const tls = { certificateAuthoritiesFile: authoritiesFile, certificateFile: identityFile, keyFile: identityFile };
      return { program: jailProgram(options.etcdPath, rules, options.tools), peers: peers && { ...peers, tls } };
    },
    /** Gives the member's socket the name that clients use. Throws until the member has created it. */
    publishSocket(): void {
      const candidate = `${socketPath}.new`;
      if (lstatSync(socketPath, { throwIfNoEntry: false }) !== undefined) return;
      rmSync(candidate, { force: true });
      // A hard link, because the member could replace the name in its own folder by a link to any socket of the host.
      linkSync(join(folder, CLIENT_SOCKET_NAME), candidate);
      if (!lstatSync(candidate).isSocket())
        throw new BlixardError("STORE_UNAVAILABLE", "the consensus member has not created a socket");
      renameSync(candidate, socketPath);
    },
    passOnCertificate,
    close(): void {
      clearInterval(certificateWatch);
      try {
        clear();
      } catch (error) {
        options.logger.warn("could not remove the sockets and certificates of the consensus member", {}, error);
      }
    },
  };
}

/** Root may have copied or restored the data. No link is followed, and no member runs that could make one. */
function handOver(path: string, user: JailUser): void {
  const found = lstatSync(path);
  if (found.uid !== user.uid) lchownSync(path, user.uid, user.gid);
  if (found.isDirectory()) for (const name of readdirSync(path)) handOver(join(path, name), user);
}
