/**
 * Detects the container of this process from the texts of `/proc/self/cgroup` and `/proc/self/mountinfo`. Pure.
 *
 * With cgroups v1, or v2 in the host's namespace, the cgroup's path contains the container ID. With v2 in a separate
 * namespace, the path is `/`, and only files mounted by the container runtime contain the ID.
 */

export interface ContainerSigns {
  readonly cgroup: string | undefined;
  readonly mountInfo: string | undefined;
  /** `/.dockerenv` exists. */
  readonly dockerFile: boolean;
  /** `/run/.containerenv` exists. */
  readonly podmanFile: boolean;
}

export interface ContainerFacts {
  readonly id?: string | undefined;
  /** `docker`, `podman`, `containerd`, `cri-o`. */
  readonly runtime?: string | undefined;
  /** UID of the Kubernetes pod, from the cgroup's path. */
  readonly podUid?: string | undefined;
}

/** 64 hex digits, or 32 and a number on Amazon ECS with Fargate. */
const ID = "([0-9a-f]{64}|[0-9a-f]{32}-\\d{1,20})";
/** Part of a cgroup's path: `<id>`, `docker-<id>.scope`, `cri-containerd:<id>`. */
const CGROUP_PART = new RegExp(`^(?:([a-z][a-z-]*)[-:])?${ID}(?:\\.scope)?$`);
/** Finds the ID in the root of a mount: `/var/lib/docker/containers/<id>/hostname`. */
const MOUNT_ROOT = new RegExp(
  `/(?:containers|overlay-containers)/${ID}/(?:userdata/)?(?:hostname|hosts|resolv\\.conf)$`,
);
const MOUNTED_FILES = new Set(["/etc/hostname", "/etc/hosts", "/etc/resolv.conf"]);
/** `pod275ecb36-…` or, if systemd creates the slice, `kubepods-burstable-pod275ecb36_….slice`. */
const POD = /(?:^|-)pod([0-9a-f]{8}(?:[-_][0-9a-f]{4}){3}[-_][0-9a-f]{12})(?:\.slice)?$/;
const RUNTIMES: Readonly<Record<string, string>> = {
  docker: "docker",
  libpod: "podman",
  crio: "cri-o",
  containerd: "containerd",
  "cri-containerd": "containerd",
};
const MAXIMUM_LINES = 4_096;

export function detectContainer({ cgroup, mountInfo, dockerFile, podmanFile }: ContainerSigns): ContainerFacts {
  const fromCgroup = readCgroup(cgroup ?? "");
  const fromMounts = readMounts(mountInfo ?? "");
  const marked = podmanFile ? "podman" : dockerFile ? "docker" : undefined;
  return {
    id: fromCgroup.id ?? fromMounts.id,
    runtime: fromCgroup.runtime ?? fromMounts.runtime ?? marked,
    podUid: fromCgroup.podUid,
  };
}

function readCgroup(text: string): ContainerFacts {
  for (const line of linesOf(text)) {
    // `hierarchy:controllers:path`. The path can contain colons.
    const parts = line.split(":").slice(2).join(":").split("/");
    const index = parts.findLastIndex((part) => CGROUP_PART.test(part));
    if (index < 0) continue;
    const [, prefix, id] = CGROUP_PART.exec(parts[index] ?? "") ?? [];
    const podUid = parts.map((part) => POD.exec(part)?.[1]).find((uid) => uid !== undefined);
    return { id, runtime: RUNTIMES[prefix ?? parts[index - 1] ?? ""], podUid: podUid?.replaceAll("_", "-") };
  }
  return {};
}

/** A host also has the mounts of its containers. Only a mount over a file that every container gets is our own. */
function readMounts(text: string): ContainerFacts {
  for (const line of linesOf(text)) {
    const [, , , root = "", mountPoint = ""] = line.split(" ");
    if (!MOUNTED_FILES.has(mountPoint)) continue;
    const id = MOUNT_ROOT.exec(root)?.[1];
    if (id === undefined) continue;
    return { id, runtime: root.includes("overlay-containers") ? "podman" : "docker" };
  }
  return {};
}

function linesOf(text: string): string[] {
  return text.split("\n", MAXIMUM_LINES);
}
