/** Plans an apply for VMs, with the rules of `vm create` and `vm update`. Changes nothing. */
import { create } from "@bufbuild/protobuf";
import {
  type Declaration,
  DeclarationSchema,
  type VmDeclaration,
  VmDeclarationSchema,
} from "#gen/api/blixard/v1/apply_pb.ts";
import { refuseBusyVolumes } from "#kinds/busy-volumes.ts";
import { nameOf, pathOf } from "#kinds/kind.ts";
import { noLinks } from "#kinds/links.ts";
import { networkKind } from "#kinds/network.ts";
import { serviceKind } from "#kinds/service.ts";
import { linksOfVm, withAddress } from "#kinds/vm-links.ts";
import { requireHostAccess } from "#model/access/host-access.ts";
import { describePrincipal } from "#model/access/principal.ts";
import { parseSecretReferences, type SecretReferences } from "#model/applied.ts";
import { type ImageManifest, imageOfVm } from "#model/image/image.ts";
import { checkFitsTemplate } from "#model/image/template.ts";
import { fitToImage, imageNameOf, parseNewVmSpec } from "#model/image/vm-from-image.ts";
import { invalid } from "#model/names.ts";
import type { Vm, VmIntent, VmSettings, VmSpec } from "#model/vm/vm.ts";
import { requestFieldName, type VmFieldName, type VmSpecValues } from "#model/vm/vm-fields.ts";
import { isBeingDeleted, wantedSettings } from "#model/vm/vm-intent.ts";
import { fixedPortsOf } from "#model/vm/vm-network.ts";
import { decideVmSpec, guestAgentOf, secretFields, type VmSpecInput } from "#model/vm/vm-spec.ts";
import { costOf, differingFields, findRootChange, hasDataOnRoot } from "#model/vm/vm-update.ts";
import { vmIdOf } from "#store/repositories/vm-repository.ts";
import { vmSpecInputFromMessage, vmSpecToMessage } from "#wire/vm-spec-codec.ts";
import { createPortClaims, publisherOfService } from "../scheduler/port-claims.ts";
import { requireSamePolicies } from "../vm/keep-policies.ts";
import { stateConflict } from "../vm/operation-legality.ts";
import { planSettings, planVmUpdate, selectImmediate } from "../vm/plan-vm-update.ts";
import { checkUserData } from "../vm/user-data.ts";
import { findUsedImage } from "./plan-images.ts";
import type { QuotaCheck } from "./plan-quotas.ts";
import { type Planning, type Step, stepFor, type Target } from "./steps.ts";
import { volumeKind } from "#kinds/volume.ts";
import { refuseVolumesOfSuspended, requireFreeVolume } from "#kinds/volume-changes.ts";
import { splitVolume } from "#model/vm/vm-disk.ts";
import { usageOfVm } from "#model/quota.ts";

/** All VMs of one declaration share these values. */
interface Wanted {
  readonly declared: VmDeclaration;
  readonly input: VmSpecInput;
  readonly values: VmSpecValues;
  /** It is undefined while it is missing. The next call validates what depends on it. */
  readonly image: ImageManifest | undefined;
  readonly settings: VmSettings;
  /** The cache shares equal specs, so each is compared once. */
  readonly differences: Map<VmSpec, readonly VmFieldName[]>;
}

/** Call it when the objects of declared kinds are planned. */
export function createVmPlanner(planning: Planning, requireQuota: QuotaCheck): (target: Target) => Step | undefined {
  const { view } = planning;
  const parsed = new Map<string, Wanted>();
  const ports = createPortClaims(
    planning.planned
      .objects(serviceKind)
      .filter((service) => planning.targets.has(pathOf(nameOf(serviceKind, service))))
      .map(publisherOfService)
      .toArray(),
  );

  function requireOwnPorts(target: Target, { network }: VmSpecValues): void {
    const publisher = {
      vmId: pathOf(target),
      vmName: target.name,
      project: target.project,
      ports: fixedPortsOf(network),
    };
    const taken = ports.findTaken(publisher);
    if (taken !== undefined)
      throw invalid("spec.network.user.ports", taken, "Leave out the host port: the node then chooses one.");
    ports.add(publisher);
  }

  return (target) => {
    const found = view.findVm(target.name, target.project);
    const vm = found?.intent.name === target.name ? found : undefined;
    // An image of the project may hide the shared one that a VM has, and keeps.
    const own = vm && view.images.get(imageOfVm({ ...vm.intent, ...wantedSettings(vm.intent) }))?.value;
    const wanted = parsed.getOrInsertComputed(`${target.index} ${own?.digest}`, () =>
      parseWanted(planning, target, own),
    );
    requireOwnPorts(target, wanted.values);
    return vm === undefined
      ? planCreation(planning, requireQuota, target, wanted)
      : planChange(planning, requireQuota, target, vm, wanted);
  };
}

/** A network must have addresses for all its new VMs. */
function claimAddress(planning: Planning, target: Target, before: VmIntent | undefined, { spec }: VmSettings): void {
  const vm = { id: before?.id ?? vmIdOf(pathOf(target)), project: target.project, spec: { ...spec, volumes: [] } };
  const { network } = spec;
  // A network that is missing here is declared, and has a problem of its own.
  if (network.kind !== "private" || !planning.planned.object(networkKind, vm.project, network.network)) return;
  const { claims } = linksOfVm(withAddress(planning.planned, before, vm));
  const added = claims.filter(({ scope, value }) => planning.planned.claims(scope).get(value)?.id !== vm.id);
  planning.claim({ ...target, id: vm.id }, noLinks, { uses: [], claims: added });
}

/** One apply does not move a volume between VMs: the first one may still have it when the second is written. */
function claimVolumes(planning: Planning, target: Target, before: VmIntent | undefined, { spec }: VmSettings): void {
  const { view } = planning;
  const { project } = target;
  refuseBusyVolumes(view, before, { project, spec });
  const { claims } = linksOfVm({ project, spec });
  const held = new Set(linksOfVm(before).claims.map(({ description }) => description));
  for (const { name } of spec.volumes.map(splitVolume)) {
    const volume = view.object(volumeKind, project, name);
    if (volume !== undefined && !held.has(`volume ${name}`)) requireFreeVolume(view, volume);
  }
  const added = claims.filter(({ description }) => !held.has(description));
  planning.claim({ ...target, id: before?.id ?? vmIdOf(pathOf(target)) }, noLinks, { uses: [], claims: added });
}

function planCreation(
  planning: Planning,
  requireQuota: QuotaCheck,
  target: Target,
  { declared, input, values, image, settings }: Wanted,
): Step {
  if (image !== undefined) checkFitsTemplate(values, image);
  checkUserData(values.userData);
  requireHostAccess(planning, values);
  requireQuota(target, undefined, usageOfVm(settings));
  claimAddress(planning, target, undefined, settings);
  claimVolumes(planning, target, undefined, settings);
  const { template, stopped } = declared;
  const vm = {
    name: target.name,
    spec: input,
    template,
    stopped,
    secretReferences: referencesOf(planning, declared),
    appliedFrom: planning.appliedFrom,
  };
  return stepFor("create", target, ({ vms }, request, signal) => vms.createVm({ ...request, ...vm }, signal));
}

function planChange(
  planning: Planning,
  requireQuota: QuotaCheck,
  target: Target,
  vm: Vm,
  wanted: Wanted,
): Step | undefined {
  const { intent } = vm;
  if (isBeingDeleted(intent)) throw stateConflict("update", vm);
  const { declared, input, values, image, settings, differences } = wanted;
  const before = wantedSettings(intent);
  const changed = differences.getOrInsertComputed(before.spec, () => differingFields(before.spec, settings.spec));
  const wasStopped = intent.desiredState === "stopped";
  if (changed.length === 0 && wasStopped === declared.stopped) return undefined;
  const { view, replaceRootDisk, timeMs } = planning;
  if (changed.length > 0) {
    requireHostAccess(planning, values, before.spec);
    requireSamePolicies(view, planning.principal, intent, values.labels);
    if (!planning.swapVolumes) refuseSwap(intent, settings.spec);
    // The plan of the update does not see volumes that this apply has yet to create.
    if (changed.includes("volumes")) refuseVolumesOfSuspended(vm);
    claimAddress(planning, target, intent, settings);
    claimVolumes(planning, target, intent, settings);
    if (image === undefined) planSettings(intent, settings, { replaceRootDisk, timeMs });
    const next = image
      ? planVmUpdate(view, vm, { values, image, replaceRootDisk, timeMs })
      : { ...intent, pending: settings };
    requireQuota(target, usageOfVm(intent), usageOfVm(next));
  }
  const write: Step["write"] = async ({ vms }, request, signal) => {
    const named = { ...request, vm: intent.id };
    const whole = { spec: { ...input, image: values.image }, removedLabels: [], isWhole: true, replaceRootDisk };
    if (changed.length > 0)
      await vms.updateVm({ ...named, ...whole, secretReferences: referencesOf(planning, declared) }, signal);
    if (wasStopped !== declared.stopped) await vms.changeVm(wasStopped ? "start" : "stop", named, signal);
  };
  const immediate = selectImmediate(changed, vm, settings);
  return stepFor("update", target, write, {
    fields: [
      ...changed.map((name) => fieldChangeOf(name, vm, immediate.includes(name), settings)),
      ...(wasStopped === declared.stopped ? [] : [{ name: "stopped", cost: "at-once" }]),
    ],
    before: showFields(before.spec, changed, wasStopped),
    after: showFields(settings.spec, changed, declared.stopped),
    lostDisks: losesRootDisk(intent, settings) ? ["root"] : [],
  });
}

/** After a restore under another name, the file may still declare the volume whose data was ruined. */
function refuseSwap({ name, spec }: VmIntent, next: VmSpec): void {
  const had = spec.volumes.map(splitVolume);
  const wanted = next.volumes.map(splitVolume);
  const added = wanted.filter((volume) => !had.some((each) => each.name === volume.name));
  for (const removed of had.filter((volume) => !wanted.some((each) => each.name === volume.name))) {
    const successor = added.find(({ path }) => path === removed.path);
    if (successor === undefined) continue;
    throw invalid(
      "spec.volumes",
      `VM ${name} would get volume ${successor.name} in place of ${removed.name}, and so other data`,
      `To keep its data, declare ${removed.name}. To accept the change, add --swap-volumes.`,
    );
  }
}

function referencesOf({ principal }: Planning, { secretReferences }: Wanted["declared"]): SecretReferences {
  return { author: describePrincipal(principal), byField: secretReferences };
}

function parseWanted(planning: Planning, target: Target, own: ImageManifest | undefined): Wanted {
  const { content } = target.declaration;
  const declared = content.case === "vm" ? content.value : create(VmDeclarationSchema);
  const { template, count } = declared;
  parseSecretReferences(declared.secretReferences);
  const input = vmSpecInputFromMessage(declared.spec);
  const name = imageNameOf({ spec: input, template });
  const named = findUsedImage(planning, target, name, template === "" ? "spec.image" : "template");
  const image = own?.name === name ? own : named;
  const values = parseNewVmSpec({ spec: input, template }, image);
  const { network } = values;
  for (const used of linksOfVm({ project: target.project, spec: values }).uses) planning.use(target, used);
  if (count > 1 && network.kind === "bridge" && network.macAddress !== undefined) {
    throw invalid("spec.network.bridge.macAddress", "each VM needs its own MAC address", "Leave it out.");
  }
  if (count > 1 && network.kind === "private" && network.address !== undefined) {
    throw invalid("spec.network.private.address", "each VM needs its own address", "Leave it out.");
  }
  const settings = image === undefined ? guessSettings(planning, target, values, own) : fitToImage(values, image);
  return { declared, input, values, image, settings, differences: new Map() };
}

/** The source of a missing image says whether it has a disk. Without a source, it is like the VM's present image. */
function guessSettings(
  { targets }: Planning,
  { project }: Target,
  values: VmSpecValues,
  own: ImageManifest | undefined,
): VmSettings {
  const content = targets.get(pathOf({ kind: "image", project, name: values.image }))?.declaration.content;
  const { disk = "", kernel = "" } = content?.case === "image" ? content.value : {};
  const imageHasDisk = disk !== "" || (kernel === "" && own?.files.some(({ role }) => role === "disk") === true);
  return {
    spec: decideVmSpec({ ...values, guestAgent: guestAgentOf(values) }, { imageHasDisk }),
    imageDigest: "",
    isImageShared: false,
    imageDiskBytes: imageHasDisk ? Math.max(1, values.diskSizeBytes) : 0,
    isNodeLossDefault: values.onNodeLoss === undefined,
  };
}

function losesRootDisk(intent: VmIntent, next: VmSettings): boolean {
  return (
    hasDataOnRoot(intent) &&
    findRootChange(intent, next) !== undefined &&
    findRootChange(wantedSettings(intent), next) !== undefined
  );
}

function fieldChangeOf(name: VmFieldName, { intent }: Vm, isImmediate: boolean, after: VmSettings) {
  const before = wantedSettings(intent);
  const variables = name === "environment" ? differingVariables(before.spec.environment, after.spec.environment) : [];
  // It can only change together with the image.
  const needsRoot = costOf(name === "rootDisk" ? "image" : name, before, after) === "new-root-disk";
  const soon = name === "volumes" && intent.desiredState === "paused" ? "resume" : "at-once";
  const cost = isImmediate ? soon : needsRoot ? "new-root-disk" : "next-start";
  return { name: requestFieldName(name), cost, secret: secretFields.includes(name), variables };
}

function differingVariables(before: readonly string[], after: readonly string[]): string[] {
  const byName = (variables: readonly string[]) => new Map(variables.map((text) => [text.split("=", 1).join(), text]));
  const old = byName(before);
  const next = byName(after);
  return [...new Set([...old.keys(), ...next.keys()])].filter((name) => old.get(name) !== next.get(name));
}

function showFields(spec: VmSpec, fields: readonly VmFieldName[], stopped: boolean): Declaration {
  const shown = fields.filter((name) => !secretFields.includes(name)).map((name) => [name, spec[name]] as const);
  return create(DeclarationSchema, {
    content: { case: "vm", value: { spec: vmSpecToMessage(Object.fromEntries(shown)), stopped } },
  });
}
