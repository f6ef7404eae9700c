/** Plans for VMs whose programs all have one container image, and whose roots exist already. */
import { type ImageConfig, imageConfigOf } from "#model/image/image-config.ts";
import { programNamesOf } from "#model/program-names.ts";
import { parseVmSpec, type VmSpecInput } from "#model/vm/vm-spec.ts";
import type { GuestPlan } from "#runtime/guest/plan-format.ts";
import { type GuestInput, planGuest } from "#runtime/guest/plan-guest.ts";

export interface PlanScene extends Partial<Omit<GuestInput, "spec">> {
  /** Default: its entrypoint is a shell, so a command is one script. */
  readonly image?: Partial<ImageConfig>;
  readonly digest?: string;
}

export function aGuestPlan(settings: Omit<VmSpecInput, "image">, scene: PlanScene = {}): GuestPlan {
  const spec = parseVmSpec({ image: "app", ...settings });
  const config = { ...imageConfigOf({ config: { Entrypoint: ["/bin/sh", "-c"] } }), ...scene.image };
  const names = programNamesOf(spec);
  const programs = new Map(names.map((name) => [name, { root: `/run/roots/${name}`, steps: [], identity: "" }]));
  return planGuest({
    spec,
    accelerator: "kvm",
    images: new Map(names.map((name) => [name, { digest: scene.digest ?? "sha256:1", config }])),
    roots: { boot: [], prepare: [], cleanUp: [], programs },
    ...scene,
  });
}
