/** A container whose roots the real steps make, on this machine. */
import { hash } from "node:crypto";
import { mkdirSync, writeFileSync } from "node:fs";
import { effectiveSpecOf } from "#disks/rules/vm-volumes.ts";
import { MAIN_PROGRAM } from "#model/program-names.ts";
import { namedVolumes } from "#model/vm/vm-disk.ts";
import { parseVmSpec, type VmSpecInput } from "#model/vm/vm-spec.ts";
import type { VmSpec } from "#model/vm/vm.ts";
import { deviceOf } from "#runtime/guest/guest-layout.ts";
import { planRoots, type RootImage, type RootsPlan } from "#runtime/guest/plan-roots.ts";
import { FILES_DISK, listPackedFiles } from "#runtime/qemu/seed/files-disk.ts";
import { packEntries } from "#image/formats/mount-archive.ts";
import type { HostGuest } from "./host-guest.ts";

/** Its disk has its name. The image of the root disk is called `vda`. */
export function anImage(
  name: string,
  config: Partial<RootImage["config"]> = {},
): RootImage & { readonly name: string } {
  const defaults = { user: "0", workingDirectory: "/", volumes: [], exposedPorts: [] };
  return { name, digest: `sha256:${hash("sha256", name)}`, config: { ...defaults, ...config } };
}

type Image = ReturnType<typeof anImage>;

export interface Container {
  readonly settings?: Partial<VmSpecInput>;
  readonly rootImage?: Image;
  /** Default: each program has the image of the root disk. A further one then needs the disk `own`. */
  readonly images?: Readonly<Record<string, Image>>;
}

export function specOf({ settings, images = {} }: Container): VmSpec {
  const spec = parseVmSpec({ image: "app", ...settings });
  const programs = spec.programs.map((each) => ({ ...each, imageDigest: images[each.name]?.digest ?? "" }));
  const volumes = namedVolumes(spec.volumes).map((each) => ({ ...each, id: each.name, sizeBytes: 2 ** 26, copies: 1 }));
  return effectiveSpecOf({ intent: { spec: { ...spec, programs }, volumes } });
}

export function planOf(container: Container): RootsPlan {
  const { rootImage = anImage("vda"), images = {} } = container;
  const spec = specOf(container);
  const names = [MAIN_PROGRAM, ...spec.programs.map(({ name }) => name)];
  const disks = [...Object.values(images), { ...rootImage, name: "own" }];
  return planRoots({
    spec,
    rootImage,
    images: new Map(names.map((name) => [name, images[name] ?? images[MAIN_PROGRAM] ?? rootImage])),
    imageDisks: new Map(disks.map(({ digest, name }) => [digest, { serial: name }])),
    files: listPackedFiles(spec.files),
    filesDisk: FILES_DISK,
  });
}

/** Gives the guest what a plan expects of the node and of the agent. */
function provide(guest: HostGuest, container: Container): RootsPlan {
  const plan = planOf(container);
  for (const name of plan.programs.keys())
    mkdirSync(guest.pathOf(`guest/run/agent/programs/${name}`), { recursive: true });
  const archives = specOf(container).files.flatMap(({ entries }) => [
    ...packEntries(entries.map((entry) => ({ ...entry, bytes: Buffer.from(entry.content, "base64") }))),
  ]);
  writeFileSync(guest.pathOf(`guest${deviceOf(FILES_DISK)}`), Buffer.concat(archives));
  return plan;
}

/** A guest performs each of these lists in a process of its own. */
function listsOfBoot(guest: HostGuest, container: Container) {
  guest.reboot();
  const { boot, prepare, programs } = provide(guest, container);
  return [[...boot, ...prepare], ...programs.values().map(({ steps }) => steps)];
}

/** Returns the steps of a boot, for a guest that has just forgotten its mounts. */
export function bootSteps(guest: HostGuest, container: Container) {
  return listsOfBoot(guest, container).flat();
}

export function boot(guest: HostGuest, container: Container = {}): void {
  const complaints = listsOfBoot(guest, container).map((steps) => guest.perform(steps));
  if (complaints.some((text) => text !== "")) throw new Error(complaints.join(""));
}

/** Gives these programs of the running guest new roots. */
export function replace(guest: HostGuest, container: Container, ...names: readonly string[]): void {
  const { prepare, programs, cleanUp } = provide(guest, container);
  guest.perform([...prepare, ...names.flatMap((name) => programs.get(name)?.steps ?? []), ...cleanUp]);
}
