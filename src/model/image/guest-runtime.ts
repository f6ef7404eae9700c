/**
 * A container image has no kernel. At each boot, its node supplies one, and the runtime: the initramfs that starts the
 * image's programs. Both are in the guest's memory from then on, so a guest that moves, is suspended or becomes a template
 * takes them along, and no node keeps an earlier version for it. Pure.
 */
import { BlixardError } from "#base/errors.ts";
import { hasFeature, type UpgradePeer } from "../cluster/rolling-upgrade.ts";
import {
  CONTAINER_WORKLOAD,
  type ImageManifest,
  isContainerImage,
  MINIMUM_MEMORY,
  type SavedMachine,
  WITH_PROGRAMS,
} from "./image.ts";

/** The kernel is loaded at 16 MiB, and the initramfs must fit above it. The rest is for the SSH server. */
const OTHER_MEMORY_BYTES = (16 + 8) * 2 ** 20;

/** A guest with less memory cannot boot. @param filesBytes the size of the kernel and the initramfs together */
export function bootMemoryBytesOf(filesBytes: number): number {
  return OTHER_MEMORY_BYTES + filesBytes;
}

/** Debian 12's kernel needs this memory, so admission refuses less. A node checks its own kernel at each boot. */
const CONTAINER_WORDS = `${WITH_PROGRAMS} ${MINIMUM_MEMORY}=80M ${CONTAINER_WORKLOAD}`;

/** Blixard 0.1.0 and 0.2.0 put these options for their kernel on the command line of each container image. */
const FROZEN_OPTIONS = /console=ttyS0 quiet reboot=t panic=-1 cryptomgr\.notests .*?blixard\.minimum_memory=\d+M/;

/** An image of an earlier release has a kernel too, which its user has not chosen, and which is no longer booted. */
export function usesNodeKernel(image: Pick<ImageManifest, "commandLine" | "source">): boolean {
  return isContainerImage(image) && (image.source?.kernel ?? "") === "";
}

/** Returns the command line of a container image that is imported without a kernel. @param given by its user */
export function asContainerCommandLine(given: string): string {
  return [CONTAINER_WORDS, ...given.split(" ").filter((word) => word !== CONTAINER_WORKLOAD)].join(" ").trim();
}

/** @param kernelOptions those that the node's kernel needs. The image's come later, and so override them */
export function planBootCommandLine(
  kernelOptions: string,
  { commandLine }: Pick<ImageManifest, "commandLine">,
): string {
  const words = commandLine.replace(FROZEN_OPTIONS, "").split(" ");
  return [kernelOptions, WITH_PROGRAMS, ...words.filter((word) => word !== WITH_PROGRAMS)].join(" ");
}

/** Returns the options for the kernel, if the command line is that of a container or a demo image of 0.2.0. */
export function findOptionsOfEarlierKernel(commandLine: string): string | undefined {
  const [options] = FROZEN_OPTIONS.exec(commandLine) ?? [];
  return options?.split(" ").includes(WITH_PROGRAMS) === true ? options : undefined;
}

type ClusterNode = UpgradePeer & { readonly id: string; readonly removed?: boolean | undefined };

/** A node that is down counts, because a failover or its return may give it any VM. */
export function findNodeWithoutKernel(nodes: readonly ClusterNode[]): ClusterNode | undefined {
  return nodes.find((node) => node.removed !== true && !hasFeature(node, "nodeKernels"));
}

/** Only nodes of this release can run it. */
export function needsNodeKernel(image: Pick<ImageManifest, "commandLine" | "files" | "guest">): boolean {
  const hasKernel = image.files.some(({ role }) => role === "kernel");
  return image.guest?.machine.runtime !== undefined || (isContainerImage(image) && !hasKernel);
}

/** Call it before storing an image or a template that `needsNodeKernel`. @throws BlixardError VERSION_UNSUPPORTED */
export function requireNodeKernels(nodes: readonly ClusterNode[], subject: string): void {
  const older = findNodeWithoutKernel(nodes);
  if (older === undefined) return;
  throw new BlixardError("VERSION_UNSUPPORTED", `node ${older.id} has release 0.2, which cannot run ${subject}`, {
    hint: `Finish the upgrade first: upgrade ${older.id}, or remove it.`,
  });
}

/** Any node of this release takes any guest, because QEMU needs no kernel for a guest that continues. */
export function whyRuntimeCannotMove(
  machine: Pick<SavedMachine, "runtime"> | undefined,
  to: UpgradePeer,
): string | undefined {
  if (machine?.runtime === undefined || hasFeature(to, "nodeKernels")) return undefined;
  return "has release 0.2, which cannot serve a container that has booted on an upgraded node";
}

/** A node may join, or go back to its earlier release, after the upgrade. @throws BlixardError VERSION_UNSUPPORTED */
export function requireKernelOfNode(node: ClusterNode, listImages: () => readonly ImageManifest[]): void {
  if (hasFeature(node, "nodeKernels") || !listImages().some(needsNodeKernel)) return;
  throw new BlixardError(
    "VERSION_UNSUPPORTED",
    `node ${node.id} has release 0.2, which cannot run the cluster's container images`,
    {
      hint: `Upgrade ${node.id}.`,
    },
  );
}
