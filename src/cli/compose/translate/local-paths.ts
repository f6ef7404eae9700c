/** What a mounted path of this machine is, and which paths stand for the host itself. */
import { opendirSync, statSync } from "node:fs";
import { posix } from "node:path";
import { systemCodeOf } from "#base/system-error.ts";

export type LocalPath = "missing" | "file" | "empty folder" | "folder" | "special";

export function inspectPath(path: string): LocalPath {
  try {
    const facts = statSync(path);
    if (!facts.isDirectory()) return facts.isFile() ? "file" : "special";
    using folder = opendirSync(path);
    return folder.readSync() === null ? "empty folder" : "folder";
  } catch (error) {
    // The folder of a database often belongs to another user.
    return systemCodeOf(error) === "EACCES" ? "folder" : "missing";
  }
}

export interface HostPart {
  readonly isRefused: boolean;
  readonly message: string;
}

const KEEP_ON_DOCKER = "Remove the mount, or keep this service on Docker.";

interface HostPartRule extends HostPart {
  readonly pattern: RegExp;
  /** At another path, a program such as a monitor really means the host. */
  readonly isForSamePath?: boolean;
}

/** The first match counts. */
const hostParts: readonly HostPartRule[] = [
  {
    pattern: /^\/(?:etc\/(?:localtime|timezone|TZ)|usr\/share\/zoneinfo(?:\/.*)?)$/,
    isRefused: false,
    message: "the host's time zone is left out, so the guest has UTC. For another one, set the variable TZ.",
  },
  {
    pattern: /^\/dev\/(?:shm|u?random)$/,
    isRefused: false,
    message: "the mount is left out, because the guest has its own /dev",
  },
  {
    pattern: /^(?:\/usr)?\/lib\/modules$/,
    isRefused: false,
    message: "the mount is left out, because the guest has a kernel of its own, which can load no further modules",
  },
  {
    pattern: /^\/(?:etc\/(?:passwd|group|hosts|hostname|machine-id|resolv\.conf)|sys\/fs\/cgroup)$/,
    isForSamePath: true,
    isRefused: false,
    message: "the mount is left out, so the program sees what its guest has there",
  },
  {
    pattern: /(?:docker|podman|containerd)[^/]*\.sock$|pipe[\\/]docker_engine$/,
    isRefused: true,
    message: `Docker's socket cannot be mounted, because the nodes run no Docker. ${KEEP_ON_DOCKER} Routes replace a proxy that reads labels.`,
  },
  {
    pattern:
      /^\/(?:|etc|home|usr|var|var\/lib|var\/log|etc\/(?:passwd|group|shadow|hosts|hostname|machine-id|os-release|resolv\.conf)|(?:proc|sys|dev|run|boot|s?bin|lib|usr\/s?bin|usr\/lib|var\/run|var\/lib\/docker|var\/log\/journal|tmp\/\.X11-unix)(?:\/.*)?)$/,
    isRefused: true,
    message: `this path belongs to the host's system, which a VM cannot see. ${KEEP_ON_DOCKER}`,
  },
];

/** @param written the source as the file has it */
export function findHostPart(written: string, target: string): HostPart | undefined {
  const path = posix.normalize(written).replace(/(?<=.)\/$/, "");
  return hostParts.find(
    ({ pattern, isForSamePath = false }) => pattern.test(path) && (!isForSamePath || path === target),
  );
}
