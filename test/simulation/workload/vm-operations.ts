/** Creates VMs, changes their state and their settings, moves them and deletes them. */
import type { DescMethod, MessageInitShape } from "@bufbuild/protobuf";
import { TemplateService } from "#gen/api/blixard/v1/template_pb.ts";
import {
  NodeLossPolicy,
  RestartPolicy,
  RootDisk,
  VmService,
  type VmSpec,
  type VmSpecSchema,
} from "#gen/api/blixard/v1/vm_pb.ts";
import { networkKind } from "#kinds/declared/network/network.ts";
import { secretKind } from "#kinds/declared/secret/secret.ts";
import { userOf, volumeKind } from "#kinds/declared/volume.ts";
import { completeDiskCopy } from "#disks/rules/disk-copy.ts";
import type { DesiredVmState, Vm } from "#model/vm/vm.ts";
import { isBeingDeleted, isSuspended } from "#model/vm/vm-intent.ts";
import { currentMigration } from "#model/vm/vm-migration.ts";
import { isLeftBehind } from "../checker/ledger.ts";
import type { Outcome } from "./calls.ts";
import {
  aboutVm,
  IMAGES,
  MEBIBYTE,
  type Operation,
  operation,
  pickAny,
  pickNode,
  pickProject,
  pickVm,
  type Scene,
  VM_NAMES,
} from "./operation.ts";
import { acceptRisk, allowNewRoot, giveUp } from "./permits.ts";

export type Spec = Exclude<MessageInitShape<typeof VmSpecSchema>, VmSpec>;

const { method } = VmService;
export const isRunning = ({ status }: Vm): boolean => status.state === "running";
export const isStopped = ({ status }: Vm): boolean => status.state === "stopped";

export const SHORT_TIMEOUTS: Spec = { bootTimeout: { seconds: 15n }, stopTimeout: { seconds: 5n } };

export function randomSpec(scene: Scene, project: string): Spec {
  const { random, cluster } = scene;
  const data = { name: "data", sizeBytes: MEBIBYTE, kind: { case: "persistent", value: {} } } as const;
  const scratch = { name: "scratch", sizeBytes: MEBIBYTE, kind: { case: "ephemeral", value: {} } } as const;
  const network = pickAny(random, cluster.view().objects(networkKind, { project }));
  const secret = pickAny(random, cluster.view().objects(secretKind, { project }));
  const ports = [{ hostPort: 8000 + random.below(3), guestPort: 80 }];
  const protection = random.pick<Spec>([
    {},
    { diskCopies: 2 },
    { diskCopies: 2 },
    { diskCopies: 2 },
    { onNodeLoss: NodeLossPolicy.RESTART, acceptDiskLoss: true },
  ]);
  const disks = random.pick([[], [data], [data], [data, scratch]]);
  const image = random.pick(IMAGES);
  return {
    image,
    disks,
    ...(image !== "small" && random.chance(0.1) && { rootDisk: RootDisk.EPHEMERAL }),
    ...((disks.length > 0 || image !== "small") && protection),
    ...(random.chance(0.15) && { network: { kind: { case: "user", value: { ports } } } }),
    ...(network &&
      random.chance(0.5) && {
        network: {
          kind: { case: "private", value: { network: network.metadata.name, ports: random.chance(0.15) ? ports : [] } },
        },
      }),
    ...(random.chance(0.2) && { livePort: 80, liveTimeout: { seconds: 12n } }),
    ...(random.chance(0.1) && { antiAffinity: ["app=web"] }),
    ...(secret && random.chance(0.4) && { secrets: { "/run/secrets/key": secret.metadata.name } }),
    labels: { app: random.pick(["web", "db"]) },
    restartPolicy: random.pick([
      RestartPolicy.ALWAYS,
      RestartPolicy.ALWAYS,
      RestartPolicy.ON_FAILURE,
      RestartPolicy.NEVER,
    ]),
    ...SHORT_TIMEOUTS,
  };
}

/** Names of volumes that no VM has. */
export function freeVolumes({ cluster }: Scene, project: string): readonly string[] {
  const view = cluster.view();
  const free = view.objects(volumeKind, { project }).filter((volume) => userOf(view, volume) === undefined);
  return [...free.map(({ metadata }) => metadata.name)];
}

/** Success means done: the store must have the request when its caller gets the answer. */
function checkStored({ cluster }: Scene, { intent }: Vm, wanted: DesiredVmState) {
  const generation = intent.generation;
  return ({ kind }: Pick<Outcome, "kind">): void => {
    const now = cluster.view().intents.get(intent.id)?.value;
    if (kind !== "done" || now === undefined || cluster.wasRecovered || isBeingDeleted(now)) return;
    // A request whose caller had given up can follow this one.
    if (now.desiredState !== wanted && now.generation <= generation + 1)
      cluster.history.violate(`VM ${intent.id} should be ${wanted}, but the store says ${now.desiredState}`, intent.id);
  };
}

function changeState(rpc: DescMethod, weight: number, wanted: DesiredVmState, suits: (vm: Vm) => boolean): Operation {
  const canForce = rpc.input.field["force"] !== undefined;
  return operation(rpc, weight, (scene) => {
    const vm = pickVm(scene, suits);
    const force = canForce && scene.random.chance(0.2);
    return vm && { ...aboutVm(vm, canForce ? { force } : {}), announce: () => checkStored(scene, vm, wanted) };
  });
}

function update(
  weight: number,
  specOf: (scene: Scene, vm: Vm) => MessageInitShape<typeof method.updateVm.input> | undefined,
): Operation {
  return operation(method.updateVm, weight, (scene) => {
    const vm = pickVm(scene);
    const fields = vm && specOf(scene, vm);
    if (vm === undefined || fields === undefined) return undefined;
    const root = scene.ledger.diskOf(vm.intent.id, { name: "root", volumeId: undefined });
    // The new root disk comes with any later start, so this permit does not end.
    const announce = () => {
      const end = allowNewRoot(fields.replaceRootDisk === true ? [root] : []);
      return ({ kind }: Pick<Outcome, "kind">) => end({ kind: kind === "done" ? "unknown" : kind });
    };
    return { ...aboutVm(vm, fields), announce };
  });
}

export const vmOperations: readonly Operation[] = [
  operation(method.createVm, 12, (scene) => {
    const { random, cluster } = scene;
    const project = pickProject(scene);
    const name = random.pick(VM_NAMES);
    if (cluster.view().findVm(name, project) !== undefined && random.chance(0.9)) return undefined;
    const volumes = freeVolumes(scene, project).filter(() => random.chance(0.3));
    const lifetime = random.chance(0.05) && { lifetime: { seconds: 90n } };
    const spec = { ...randomSpec(scene, project), volumes, ...lifetime };
    return {
      request: { name, project, spec, stopped: random.chance(0.1) },
      locks: [name],
      announce: () => (outcome) => {
        if (outcome.kind === "done") scene.records.checkCreated(outcome.answers[0]?.vm?.id ?? "");
      },
    };
  }),
  changeState(method.startVm, 12, "running", (vm) => !isRunning(vm)),
  changeState(method.stopVm, 6, "stopped", (vm) => !isStopped(vm)),
  changeState(method.restartVm, 3, "running", () => true),
  changeState(method.restartVm, 2, "running", (vm) => vm.intent.pending !== undefined),
  changeState(method.pauseVm, 1, "paused", isRunning),
  changeState(method.resumeVm, 3, "running", (vm) => vm.status.state === "paused" || isSuspended(vm)),
  changeState(method.suspendVm, 1, "stopped", isRunning),
  operation(method.deleteVm, 2, (scene) => {
    const vm = pickVm(scene);
    const purge = scene.random.chance(0.2);
    const announce = () =>
      giveUp(scene.ledger.ownDisksOf(vm?.intent.id ?? "").filter((disk) => purge || isLeftBehind(disk)));
    return vm && { ...aboutVm(vm, { purge, force: scene.random.chance(0.3) }), announce };
  }),
  update(1, ({ random }) => ({
    spec: random.pick<Spec>([
      { vcpus: 1 + random.below(3) },
      { diskIops: 100 },
      { failoverDelay: { seconds: 10n } },
      { labels: { app: "db" } },
    ]),
  })),
  update(0.5, ({ random }) => ({
    spec: { image: random.pick(["disk", "silent"]) },
    replaceRootDisk: random.chance(0.8),
  })),
  update(0.5, ({ random }) => {
    const sizeBytes = MEBIBYTE * BigInt(1 + random.below(4));
    return {
      spec: { disks: [{ name: random.pick(["data", "more"]), sizeBytes, kind: { case: "persistent", value: {} } }] },
    };
  }),
  update(10, (scene, { intent }) => {
    const name = pickAny(scene.random, freeVolumes(scene, intent.project));
    return name === undefined ? undefined : { spec: { volumes: [name] } };
  }),
  update(8, ({ random }, { intent }) => {
    const disk = pickAny(random, intent.volumes ?? []);
    return disk && { removedVolumes: [disk.name] };
  }),
  operation(method.migrateVm, 6, (scene) => {
    const vm = pickVm(scene, isRunning);
    return vm && aboutVm(vm, { node: scene.random.chance(0.5) ? "" : pickNode(scene) });
  }),
  operation(method.cancelVmMigration, 6, (scene) => {
    const vm = pickVm(scene, ({ placement }) => currentMigration(placement) !== undefined);
    return vm && aboutVm(vm, {});
  }),
  operation(method.scrubVm, 1, (scene) => {
    const vm = pickVm(scene, ({ placement }) => completeDiskCopy(placement) !== undefined);
    const repair = scene.random.chance(0.3);
    return (
      vm && {
        ...aboutVm(vm, { repair }),
        announce: () => acceptRisk(repair ? scene.moments.disksOf(vm.intent.id) : []),
      }
    );
  }),
  operation(TemplateService.method.createTemplate, 1, (scene) => {
    const vm = pickVm(scene, (each) => isRunning(each) && each.intent.spec.disks.length === 0);
    return vm && aboutVm(vm, { name: "template" });
  }),
  operation(method.createVm, 1, ({ cluster, random }) => {
    const template = pickAny(
      random,
      cluster
        .view()
        .images.values()
        .filter(({ value }) => value.guest !== undefined),
    );
    return (
      template && {
        request: { name: random.pick(VM_NAMES), project: template.value.project, template: template.value.name },
      }
    );
  }),
];
