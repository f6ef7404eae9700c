/** Plans an apply for VMs, with the rules of `vm create` and `vm update`. Changes nothing. */
import { create } from "@bufbuild/protobuf";
import {
  type Declaration,
  DeclarationSchema,
  type PlannedChange,
  type VmDeclaration,
  VmDeclarationSchema,
} from "#gen/api/blixard/v1/apply_pb.ts";
import { unlessThrown } from "#base/errors.ts";
import { requireMountOptions } from "#disks/volumes/mount-options.ts";
import { refuseBusyVolumes } from "#disks/volumes/busy-volumes.ts";
import { type ObjectName, pathOf } from "#kinds/kind.ts";
import { kindNamed } from "#kinds/all-kinds.ts";
import { linksOfVm, withAddress } from "#kinds/declared/vm-links.ts";
import { powersOfVm, requireHostAccess } from "#model/access/host-access.ts";
import type { ValueSources } from "#model/applied.ts";
import { type ImageManifest, imageOfVm, isContainerImage, minimumMemoryBytesOf } from "#model/image/image.ts";
import { checkFitsTemplate } from "#model/image/template.ts";
import { fitToImage, imageNameOf, parseNewVmSpec } from "#model/image/vm-from-image.ts";
import { invalid } from "#model/names.ts";
import type { Vm, VmIntent, VmSettings, VmSpec } from "#model/vm/vm.ts";
import { requestFieldName, type VmFieldName, type VmSpecValues } from "#model/vm/vm-fields.ts";
import { heldSettings, isBeingDeleted, wantedSettings } from "#model/vm/vm-intent.ts";
import { activeNodesOf } from "#model/vm/vm-assignments.ts";
import { describeFileChanges } from "#model/vm/file-listing.ts";
import { completeVmSpec, decideVmSpec, guestAgentOf, secretFields, type VmSpecInput } from "#model/vm/vm-spec.ts";
import { costOf, differingWithImage, findRootChange, hasDataOnRoot } from "#model/vm/vm-update.ts";
import { vmIdOf } from "#store/repositories/vm-repository.ts";
import { vmSpecInputFromMessage, vmSpecToMessage } from "#wire/vm-spec-codec.ts";
import { requireSamePolicies } from "../vm/keep-policies.ts";
import { refuseWhileRestored, stateConflict } from "../vm/operation-legality.ts";
import {
  checkVmUpdate,
  createRoomCheck,
  needsNodeCheck,
  requirePossibleOnNode,
  type RoomCheck,
  selectImmediate,
} from "../vm/plan-vm-update.ts";
import { checkUserData } from "../vm/user-data.ts";
import { findUsedImage } from "./plan-images.ts";
import { refuseVolumesOfUndeclared } from "./plan-owners.ts";
import { heldByVm, wantedByVm } from "./claims.ts";
import { findOwnNeeds, preemptionsOfVm } from "./give-way.ts";
import { growthBetween } from "./pools.ts";
import {
  changeFor,
  LEAVES_STACK,
  NEW_MARKS,
  NEW_ORDER,
  type Planning,
  type Step,
  type StepCall,
  stepFor,
  type DeclaredObject,
  type Transition,
} from "./steps.ts";
import { hideCommands } from "../secret/shown-texts.ts";
import { changedVariables, sourcesOf } from "./variables.ts";
import { volumeKind } from "#kinds/declared/volume.ts";
import { findWantedVolume, type GivesWay, withVolumes } from "#disks/volumes/volume-changes.ts";
import { requireMountableSize, namedVolumes } from "#model/vm/vm-disk.ts";
import { pinPrograms } from "#model/image/program-images.ts";
import { notesOfPorts } from "./port-notes.ts";
import { hasNewMarks } from "#model/secret/credential-marks.ts";
import { hasSameSecrets } from "#model/secret/vm-secrets.ts";
import { pinSecrets } from "#kinds/declared/secret/vm-secrets.ts";
import { hasSameAfter } from "#model/after.ts";
import { findPinnedImage } from "#kinds/vm-settings.ts";
import { programsText, stoppedProgramsOf } from "#model/program-restart.ts";
import type { StoreView } from "#store/cache/store-view.ts";
import { planRestartCost, type RestartCost } from "./restart-cost.ts";

interface Wanted {
  readonly declared: VmDeclaration;
  readonly input: VmSpecInput;
  readonly values: VmSpecValues;
  /** It is undefined while it is missing. The next call validates what depends on it. */
  readonly image: ImageManifest | undefined;
  readonly settings: VmSettings;
  readonly uses: readonly ObjectName[];
  readonly valueSources: ValueSources;
}

interface VmPlanning extends Planning {
  readonly whyNoRoom: RoomCheck;
}

/** Call it when the objects of declared kinds are planned. */
export function createVmPlanner(common: Planning): (target: DeclaredObject) => Transition | undefined {
  const { view, planned } = common;
  const planning = { ...common, whyNoRoom: createRoomCheck(planned) };
  const exists = ({ kind, project, name }: ObjectName): boolean => {
    const found = kindNamed(kind);
    return found !== undefined && planned.object(found, project, name) !== undefined;
  };

  return (target) => {
    const found = view.findVm(target.name, target.project);
    const vm = found?.intent.name === target.name ? found : undefined;
    // An image of the project may hide the shared one that a VM has, and keeps.
    const own = vm && view.images.get(imageOfVm({ ...vm.intent, ...wantedSettings(vm.intent) }))?.value;
    const wanted = parseWanted(planning, target, own);
    // What is missing here is declared, and has a problem of its own.
    if (!wanted.uses.every(exists)) return undefined;
    // Otherwise, only the write would refuse values that no guest can get, and the apply would have to go back.
    if (vm === undefined || !hasSameSecrets(wantedSettings(vm.intent).spec, wanted.values))
      pinSecrets(planned, target.project, wanted.values);
    refuseVolumesOfUndeclared(planning, target, wanted.values);
    if (vm === undefined) return planCreation(planning, target, wanted);
    const transition = planChange(planning, target, vm, wanted);
    const needsNode = vm.placement?.nodeId === undefined && transition.step === undefined;
    if (!needsNode || !planning.header.deferPruning) return transition;
    return { ...transition, displaced: namesOf(findDisplaced(planning, vm, vm.intent)) };
  };
}

/** Returns the leaving VMs without which the VM fits: on its own nodes, or else on the node where the fewest must go. */
function findDisplaced({ planned, leavingVms, whyNoRoom }: VmPlanning, vm: Vm, next: VmIntent): readonly Vm[] {
  if (leavingVms.length === 0) return [];
  const costOfDeleting = (...vms: readonly Vm[]): number => vms.filter(({ intent }) => !isBeingDeleted(intent)).length;
  function on(nodeId: string): readonly Vm[] | undefined {
    const fits = (gone: readonly Vm[]): boolean => whyNoRoom(vm, next, nodeId, gone) === undefined;
    if (fits([])) return [];
    const all = leavingVms.filter(({ placement }) => activeNodesOf(placement).includes(nodeId));
    all.sort((a, b) => costOfDeleting(b) - costOfDeleting(a));
    // A node may have hundreds of them, and a few are usually enough.
    let count = 1;
    for (; !fits(all.slice(-count)); count *= 2) if (count >= all.length) return undefined;
    const enough = all.slice(-count);
    return enough.reduce((gone, spared) => {
      const fewer = gone.filter((each) => each !== spared);
      return fits(fewer) ? fewer : gone;
    }, enough);
  }
  if (vm.placement?.nodeId !== undefined) return activeNodesOf(vm.placement).flatMap((nodeId) => on(nodeId) ?? []);
  const choices = planned
    .nodes()
    .map(({ id }) => on(id))
    .filter((gone) => gone !== undefined);
  return choices.toSorted((a, b) => costOfDeleting(...a) - costOfDeleting(...b) || a.length - b.length)[0] ?? [];
}

function namesOf(vms: readonly Vm[]): readonly ObjectName[] {
  return vms.map(({ intent: { project, name } }) => ({ kind: "vm", project, name }));
}

/** If such a VM keeps its volume, `checkClaims` says so. */
function givesWayIn({ isInApply }: Planning): GivesWay {
  return ({ project, name }) => isInApply({ kind: "vm", project, name });
}

/** It leaves out an address that the server has only just chosen, because the write chooses again. */
function claimsOf(
  { planned }: Planning,
  before: VmIntent | undefined,
  next: Pick<VmIntent, "id" | "project" | "spec" | "networkAddress">,
) {
  const vm = withAddress(planned, before, next);
  const isCertain = vm.networkAddress === before?.networkAddress || "address" in next.spec.network;
  return wantedByVm(isCertain ? vm : { ...vm, networkAddress: undefined });
}

function planCreation(
  planning: Planning,
  target: DeclaredObject,
  { declared, input, values, image, settings, uses, valueSources }: Wanted,
): Transition {
  if (image !== undefined) checkFitsTemplate(values, image);
  checkUserData(values.userData);
  requireHostAccess(planning, values);
  const next = { ...settings, id: vmIdOf(pathOf(target)), project: target.project };
  refuseBusyVolumes(planning.view, undefined, next);
  requireMountOptions(planning.view, undefined, values);
  const volumes = namedVolumes(values.volumes).map((mounted) => ({
    ...findWantedVolume(planning.planned, next, mounted.name, givesWayIn(planning)),
    ...mounted,
  }));
  for (const volume of volumes) requireMountableSize("volume", volume);
  const { template, stopped } = declared;
  const vm = {
    name: target.name,
    spec: input,
    template,
    stopped,
    valueSources,
    appliedFrom: target.earlier?.appliedFrom ?? planning.appliedFrom,
    imageDigest: target.earlier?.version?.imageDigest,
    isImageShared: target.earlier?.version?.isImageShared,
  };
  const step = stepFor("create", target, ({ vms }, request, signal) => vms.createVm({ ...request, ...vm }, signal), {
    notes: notesOfPorts(powersOfVm(values)),
  });
  return {
    ...target,
    step: { ...step, startsGuests: !stopped },
    uses,
    settings: settings.spec,
    held: [],
    wanted: claimsOf(planning, undefined, next),
    growth: growthBetween([], planning.pools.ofVm({ ...next, volumes })),
    giveWay: () => undefined,
  };
}

function planChange(planning: VmPlanning, target: DeclaredObject, vm: Vm, wanted: Wanted): Transition {
  const { intent } = vm;
  if (isBeingDeleted(intent)) throw stateConflict("update", vm);
  if (intent.owner !== undefined)
    throw invalid(
      "name",
      `VM ${intent.name} belongs to ${intent.owner.kind} ${intent.owner.name}`,
      "Choose another name.",
    );
  const { view, planned, pools, header, timeMs, whyNoRoom } = planning;
  const { declared, values, settings, uses } = wanted;
  const before = wantedSettings(intent);
  const changed = differingWithImage(before, settings);
  const step = planStep(planning, target, vm, wanted, changed);
  const givesWay = givesWayIn(planning);
  const asked: VmIntent = {
    ...intent,
    ...settings,
    pending: undefined,
    release: undefined,
    formerNetwork: undefined,
    desiredState: declared.stopped ? "stopped" : "running",
  };
  if (step !== undefined) refuseWhileRestored("update", intent);
  if (changed.length > 0) {
    requireHostAccess(planning, values, before.spec);
    requireSamePolicies(planned, planning.principal, intent, values.labels);
    refuseBusyVolumes(view, intent, asked);
    requireMountOptions(view, wantedSettings(intent).spec, asked.spec);
    checkVmUpdate(vm, { ...wanted, replaceRootDisk: header.replaceRootDisk, timeMs }, () => settings);
  }
  const attached = step === undefined ? asked : withVolumes(planned, intent, asked, givesWay);
  const volumes = (attached.volumes ?? []).map((each) => ({
    ...each,
    copies: planned.objectById(volumeKind, each.id)?.spec.copies ?? each.copies,
  }));
  const next = { ...attached, volumes };
  const isChecked = step !== undefined && vm.placement?.nodeId !== undefined && needsNodeCheck(vm, settings, true);
  const gone = isChecked ? findDisplaced(planning, vm, next) : [];
  if (isChecked) requirePossibleOnNode(planned, vm, settings, { givesWay, gone, whyNoRoom });
  const isSettled = step === undefined && heldSettings(intent).length === 1 && volumes.length === 0;
  let giveWay: Transition["giveWay"] | undefined;
  return {
    ...target,
    step,
    uses,
    settings: settings.spec,
    endsStopped: declared.stopped,
    held: heldByVm(vm),
    wanted: claimsOf(planning, intent, next),
    ownNeeds: changed.includes("volumes") ? findOwnNeeds(vm, next, header.restart) : [],
    growth: isSettled ? new Map() : growthBetween(pools.ofStoredVm(intent), pools.ofVm(next)),
    displaced: namesOf(gone),
    giveWay: (need, isWritten) => (giveWay ??= preemptionsOfVm(planning, target, vm, next))(need, isWritten),
  };
}

function planStep(
  planning: Planning,
  target: DeclaredObject,
  vm: Vm,
  { declared, input, values, settings, valueSources }: Wanted,
  changed: readonly VmFieldName[],
): Step | undefined {
  const { intent } = vm;
  const before = wantedSettings(intent);
  const wasStopped = intent.desiredState === "stopped";
  const leavesStack = planning.isOfOtherStack(intent.appliedFrom);
  const hasNewOrder = !hasSameAfter(intent.valueSources, valueSources);
  const isOnlyMarked = changed.length === 0 && hasNewMarks(before.spec, settings.spec);
  const needsUpdate = changed.length > 0 || leavesStack || hasNewOrder || isOnlyMarked;
  const startsPrograms = !wasStopped && !declared.stopped && stoppedProgramsOf(intent).length > 0;
  if (!needsUpdate && wasStopped === declared.stopped && !startsPrograms) return undefined;
  const { replaceRootDisk, restart } = planning.header;
  const cost = planRestartCost(planning.planned, vm, settings);
  // A restart for pending settings also starts these programs, with those settings.
  const startsWithoutRestart = startsPrograms && !(restart && cost.isNeeded);
  const origin = {
    valueSources,
    imageDigest: target.earlier?.version?.imageDigest,
    ...(leavesStack && { appliedFrom: "" }),
  };
  const write: StepCall = async ({ vms }, request, signal) => {
    const named = { ...request, vm: intent.id };
    const whole = { spec: { ...input, image: values.image }, removedLabels: [], isWhole: true, replaceRootDisk };
    if (needsUpdate) await vms.updateVm({ ...named, ...whole, ...origin }, signal);
    // Two requests with one operation ID would count as a repetition.
    const second = { ...named, stepId: request.stepId && `${request.stepId}-state` };
    if (wasStopped !== declared.stopped) await vms.changeVm(wasStopped ? "start" : "stop", second, signal);
    else if (startsWithoutRestart) await vms.changeVm("start", second, signal);
  };
  const step = stepFor("update", target, write, {
    fields: [
      ...fieldChangesOf(vm, changed, { ...settings, valueSources }, cost),
      ...(hasNewOrder ? [NEW_ORDER] : []),
      ...(isOnlyMarked ? [NEW_MARKS] : []),
      ...(leavesStack ? [LEAVES_STACK] : []),
      ...(wasStopped === declared.stopped ? [] : [{ name: "stopped", cost: "at-once" }]),
    ],
    before: {
      ...showFields(hideCommands(before.spec, intent.valueSources), changed, wasStopped),
      after: { ...intent.valueSources?.after },
    },
    after: {
      ...showFields(hideCommands(settings.spec, valueSources), changed, declared.stopped),
      after: { ...valueSources.after },
    },
    lostDisks: losesRootDisk(intent, settings) ? ["root"] : [],
    notes: [
      ...notesOfPorts(powersOfVm(settings.spec), powersOfVm(before.spec)),
      ...(declared.stopped ? [] : cost.notes),
      ...(startsWithoutRestart ? [`it starts ${programsText(stoppedProgramsOf(intent))} again`] : []),
    ],
  });
  return { ...step, startsGuests: wasStopped && !declared.stopped };
}

function fieldChangesOf(
  vm: Vm,
  changed: readonly VmFieldName[],
  next: VmSettings & Pick<VmIntent, "valueSources">,
  { needsBoot }: RestartCost,
) {
  const before = wantedSettings(vm.intent);
  const immediate = selectImmediate(changed, vm, next);
  return changed.map((name) => ({
    ...fieldChangeOf(name, vm, immediate.includes(name), next),
    ...(!needsBoot && !immediate.includes(name) && { cost: "program-restart" }),
    ...(name === "files" && { fileChanges: [...describeFileChanges(before.spec.files, next.spec.files)] }),
    ...(name === "environment" && {
      variables: changedVariables(
        { environment: before.spec.environment, sources: vm.intent.valueSources },
        { environment: next.spec.environment, sources: next.valueSources },
      ),
    }),
  }));
}

/** Says what the next start of a VM with pending settings changes. */
export function describePending(view: StoreView, vm: Vm): PlannedChange {
  const { intent } = vm;
  const next = wantedSettings(intent);
  const changed = differingWithImage(intent, next);
  const running = { ...vm, intent: { ...intent, pending: undefined } };
  const secrets = Object.entries(next.secretVersions ?? {}).filter(
    ([name, version]) => (intent.secretVersions?.[name] ?? version) !== version,
  );
  const cost = planRestartCost(view, vm, next);
  return changeFor(
    "restart",
    { ...intent, kind: "vm" },
    {
      fields: fieldChangesOf(running, changed, { ...next, valueSources: intent.valueSources }, cost),
      before: showFields(hideCommands(intent.spec, intent.valueSources), changed, false),
      after: showFields(hideCommands(next.spec, intent.valueSources), changed, false),
      notes: [...secrets.map(([name]) => `secret ${name} has a new value`), ...cost.notes],
    },
  );
}

function parseWanted(planning: Planning, target: DeclaredObject, own: ImageManifest | undefined): Wanted {
  const { content } = target.declaration;
  const declared = content.case === "vm" ? content.value : create(VmDeclarationSchema);
  const { template } = declared;
  const input = vmSpecInputFromMessage(declared.spec);
  const name = imageNameOf({ spec: input, template });
  const named = findUsedImage(planning, target, name, template === "" ? "spec.image" : "template");
  const isOwn = own?.name === name && (named !== undefined || own.project !== target.project);
  const pinned = target.earlier?.version;
  const image = (pinned && findPinnedImage(planning.view, target.project, pinned)) ?? (isOwn ? own : named);
  const given = parseNewVmSpec({ spec: input, template }, image);
  for (const program of given.programs)
    if (program.image !== "") findUsedImage(planning, target, program.image, "spec.programs");
  const values = pinPrograms(planning.planned, target.project, given);
  const { uses } = linksOfVm({ project: target.project, spec: values });
  planning.use(target, ...uses);
  const settings = image === undefined ? guessSettings(planning, target, values, own) : fitToImage(values, image);
  const earlier = planning.view.findVm(target.name, target.project)?.intent.valueSources;
  const valueSources = sourcesOf(planning.principal, target, values, earlier);
  return { declared, input, values, image, settings, uses, valueSources };
}

/** The source of a missing image says what kind it is. Without a source, it is like the VM's present image. */
function guessSettings(
  { targets }: Planning,
  { project }: DeclaredObject,
  values: VmSpecValues,
  own: ImageManifest | undefined,
): VmSettings {
  const content = targets.get(pathOf({ kind: "image", project, name: values.image }))?.declaration.content;
  const { disk = "", kernel = "", commandLine = "" } = content?.case === "image" ? content.value : {};
  const imageHasDisk = disk !== "" || (kernel === "" && own?.files.some(({ role }) => role === "disk") === true);
  if (disk !== "" || kernel !== "") {
    completeVmSpec(values, {
      imageHasDisk,
      // Without a kernel, only the content tells a container image from a disk.
      isContainerImage: kernel === "" || isContainerImage({ commandLine }),
      minimumMemoryBytes: minimumMemoryBytesOf({ commandLine }),
    });
  } else if (content?.case === "image") {
    // Only the caller knows this image, so the settings must be wrong with a disk and without one.
    if (!unlessThrown(() => completeVmSpec(values, { imageHasDisk: true })))
      completeVmSpec(values, { imageHasDisk: false });
  }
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
  // It can only change together with the image.
  const needsRoot = costOf(name === "rootDisk" ? "image" : name, before, after) === "new-root-disk";
  const soon = name === "volumes" && intent.desiredState === "paused" ? "resume" : "at-once";
  const cost = isImmediate ? soon : needsRoot ? "new-root-disk" : "next-start";
  return { name: requestFieldName(name), cost, secret: secretFields.includes(name) };
}

function showFields(spec: VmSpec, fields: readonly VmFieldName[], stopped: boolean): Declaration {
  const shown = fields.filter((name) => !secretFields.includes(name)).map((name) => [name, spec[name]] as const);
  return create(DeclarationSchema, {
    content: { case: "vm", value: { spec: vmSpecToMessage(Object.fromEntries(shown)), stopped } },
  });
}
