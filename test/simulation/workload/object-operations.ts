/** Objects of every kind, images, and `apply`. */
import type { DescMethod } from "@bufbuild/protobuf";
import { ApplyService } from "#gen/api/blixard/v1/apply_pb.ts";
import { CertificateService } from "#gen/api/blixard/v1/certificate_pb.ts";
import { GroupService } from "#gen/api/blixard/v1/group_pb.ts";
import { ImageFileRole, ImageService } from "#gen/api/blixard/v1/image_pb.ts";
import { NotifierService } from "#gen/api/blixard/v1/notifier_pb.ts";
import { ProjectService } from "#gen/api/blixard/v1/project_pb.ts";
import { SecretService } from "#gen/api/blixard/v1/secret_pb.ts";
import { allKinds } from "#kinds/all-kinds.ts";
import { certificateKind } from "#kinds/declared/certificate/certificate.ts";
import { groupKind } from "#kinds/declared/group/group.ts";
import { notifierKind } from "#kinds/declared/notifier.ts";
import type { Kind } from "#kinds/kind.ts";
import { projectKind } from "#kinds/declared/project.ts";
import { WITH_PROGRAMS, CONTAINER_WORKLOAD } from "#model/image/image.ts";
import { JobService } from "#gen/api/blixard/v1/job_pb.ts";
import { jobKind } from "#kinds/declared/job/job.ts";
import type { Request } from "./calls.ts";
import {
  IMAGES,
  MEBIBYTE,
  type Operation,
  operation,
  pickAny,
  pickObject,
  pickProject,
  type Plan,
  type Scene,
  VM_NAMES,
  VOLUME_NAMES,
} from "./operation.ts";
import { freeVolumes, randomSpec, type Spec } from "./vm-operations.ts";

interface KindWorkload {
  readonly weight: number;
  readonly names: readonly string[];
  readonly create: (scene: Scene, project: string) => object;
  readonly update: (scene: Scene) => object;
}

const randomQuota = ({ random }: Scene): object => ({
  maxVms: 1 + random.below(3),
  maxVcpus: 2 + random.below(4),
  maxDiskBytes: MEBIBYTE * BigInt(8 + random.below(32)),
});

const randomHosts = ({ random }: Scene): object => ({
  hosts: [random.pick(["shop.example.com", "www.example.com", "blog.example.org"])],
});

const randomValue = ({ random }: Scene): object => ({ value: `password-${random.below(4)}` });

/** A new kind needs an entry here. */
const workloads: Readonly<Record<string, KindWorkload>> = {
  project: { weight: 0.5, names: ["team", "other"], create: randomQuota, update: randomQuota },
  secret: { weight: 1.5, names: ["db-password", "token"], create: randomValue, update: randomValue },
  notifier: {
    weight: 0.5,
    names: ["ops"],
    create: ({ random }) => ({ url: "https://chat.example.com/hook", format: "slack", cluster: random.chance(0.5) }),
    update: ({ random }) => ({ format: random.pick(["slack", "discord", "ping"]) }),
  },
  network: { weight: 1, names: ["shop"], create: () => ({}), update: ({ random }) => ({ egress: random.chance(0.5) }) },
  rule: {
    weight: 0.5,
    names: ["web-to-db"],
    create: () => ({ network: "shop", from: ["app=web"], to: ["app=db"] }),
    update: ({ random }) => ({ ports: [String(1 + random.below(100))] }),
  },
  service: {
    weight: 0.5,
    names: ["web"],
    create: ({ random }) => ({
      network: "shop",
      select: ["app=web"],
      ports: ["80", "81"],
      publish: random.pick([[], ["0.0.0.0:8001:80"]]),
    }),
    update: ({ random }) => ({
      select: [random.pick(["app=web", "app=db"])],
      ports: random.pick([["80"], ["80", "81"]]),
    }),
  },
  route: {
    weight: 0.5,
    names: ["shop", "api"],
    create: ({ random }) => ({ host: random.pick(["shop.example.com", "*.example.com"]), service: "web" }),
    update: ({ random }) => ({ path: random.pick(["/", "/api"]), port: random.pick([80, 81]) }),
  },
  certificate: { weight: 1, names: ["shop", "blog"], create: randomHosts, update: randomHosts },
  volume: {
    weight: 6,
    names: VOLUME_NAMES,
    create: ({ random }) => ({ sizeBytes: MEBIBYTE, copies: random.pick([1, 2, 2]) }),
    update: ({ random }) =>
      random.pick([{ sizeBytes: MEBIBYTE * BigInt(1 + random.below(4)) }, { copies: 1 + random.below(2) }]),
  },
  "backup-target": {
    weight: 1,
    names: ["vault"],
    create: (_scene, project) => targetSpecOf(project),
    update: () => ({ region: "north" }),
  },
  "backup-policy": {
    weight: 0.5,
    names: ["often"],
    create: ({ random }) => ({
      target: "vault",
      schedule: "* * * * *",
      keepLast: 1,
      verify: random.pick(["none", "data", "boot"]),
    }),
    update: ({ random }) => ({ keepLast: 1 + random.below(2) }),
  },
  job: {
    weight: 1.5,
    names: ["migrate", "report"],
    create: ({ random }) => ({
      vm: { image: random.pick(IMAGES) },
      ...random.pick([{}, { onDemand: true }, { onDemand: true }, { schedule: "@every 2m" }]),
      timeLimit: { seconds: random.pick([30n, 90n]) },
      retries: random.below(2),
    }),
    update: ({ random }) => ({ vm: { commandLine: `v${random.below(4)}` } }),
  },
  group: {
    weight: 1.5,
    names: ["front", "worker"],
    create: ({ random, cluster }, project) => ({
      before: cluster.view().object(jobKind, project, "migrate")?.spec.onDemand === true ? "migrate" : "",
      vm: {
        image: random.pick(IMAGES),
        ...(random.chance(0.3) && { network: { kind: { case: "private", value: { network: "shop" } } } }),
      },
      count: 1 + random.below(2),
      surge: random.below(2),
      canary: { seconds: random.pick([0n, 20n]) },
      deadline: { seconds: 60n },
    }),
    update: ({ random }) => ({
      vm: random.pick([{ image: random.pick(IMAGES) }, { commandLine: `v${random.below(4)}` }, { cpuLimit: 0.5 }]),
    }),
  },
};

export function targetSpecOf(project: string) {
  return { url: `s3://backups/${project}`, key: "k".repeat(44), accessKeyId: "id", secretAccessKey: "secret" };
}

function operationsOf(kind: Kind): readonly Operation[] {
  const workload = workloads[kind.name];
  if (workload === undefined) throw new Error(`the workload has no entry for the kind ${kind.name}`);
  const { weight, names } = workload;
  const aboutObject = (scene: Scene, fields: object): Plan | undefined => {
    const object =
      kind === (projectKind as Kind)
        ? pickAny(scene.random, scene.cluster.view().objects(kind))
        : pickObject(scene, kind);
    if (object === undefined || object.metadata.name === "default") return undefined;
    const { id, project } = object.metadata;
    return { request: { name: id, project, ...fields }, locks: [id] };
  };
  return [
    operation(kind.methods.create, weight, (scene) => {
      const project = pickProject(scene);
      const name = scene.random.pick(names);
      const isTaken = scene.cluster.view().object(kind, project, name) !== undefined;
      return isTaken && scene.random.chance(0.9)
        ? undefined
        : { request: { name, project, spec: workload.create(scene, project) } };
    }),
    operation(kind.methods.update, weight / 3, (scene) => aboutObject(scene, { spec: workload.update(scene) })),
    operation(kind.methods.delete, weight / 4, (scene) => aboutObject(scene, {})),
  ];
}

export function importRequests(
  name: string,
  project: string,
  version = 1,
  hasOwnKernel = false,
): Request<typeof ImageService.method.importImage>[] {
  const kernel = { role: ImageFileRole.KERNEL, sizeBytes: 4096n * BigInt(version) };
  const files = name === "small" ? [kernel] : [kernel, { role: ImageFileRole.DISK, sizeBytes: MEBIBYTE }];
  const commandLine = { disk: CONTAINER_WORKLOAD, app: `${CONTAINER_WORKLOAD} ${WITH_PROGRAMS}` }[name] ?? "";
  const source = hasOwnKernel ? { source: { kernel: "vmlinuz" } } : {};
  const value = { name, files, commandLine, guestAgent: name !== "silent", ...source };
  return [{ project, message: { case: "header", value } }];
}

function aboutImage(method: DescMethod, weight: number): Operation {
  return operation(method, weight, ({ cluster, random }) => {
    const image = pickAny(random, cluster.view().images.values())?.value;
    return image && { request: { name: image.name, project: image.project } };
  });
}

function aboutGroup(method: DescMethod, fieldsOf: (scene: Scene) => object = () => ({})): Operation {
  return operation(method, 0.5, (scene) => {
    const metadata = pickObject(scene, groupKind)?.metadata;
    return metadata && { request: { name: metadata.id, project: metadata.project, ...fieldsOf(scene) } };
  });
}

function aboutJob(method: DescMethod, weight: number): Operation {
  return operation(method, weight, (scene) => {
    const metadata = pickObject(scene, jobKind)?.metadata;
    return metadata && { request: { name: metadata.id, project: metadata.project } };
  });
}

/** The file changes from call to call, and shares the names of its VMs with the other operations. */
function planApply(scene: Scene): Plan<typeof ApplyService.method.apply> {
  const { random, cluster } = scene;
  const project = pickProject(scene);
  const volume = { kind: "volume", spec: { sizeBytes: String(MEBIBYTE), copies: 2 } };
  const volumes = VOLUME_NAMES.filter(() => random.chance(0.4));
  const vms = VM_NAMES.filter(() => random.chance(0.3)).map((name) => {
    const attached = freeVolumes(scene, project).filter(() => random.chance(0.2));
    const spec: Spec = {
      image: "small",
      restartPolicy: 3,
      labels: { app: random.pick(["web", "db"]) },
      volumes: attached,
    };
    return {
      name,
      content: { case: "vm", value: { spec: random.chance(0.5) ? spec : randomSpec(scene, project) } },
    } as const;
  });
  const group = {
    kind: "group",
    spec: { vm: { image: "small", vcpus: 1 + random.below(2) }, canary: "0s", deadline: "60s" },
  };
  const groups = random.chance(0.2) ? [{ name: "front", content: { case: "object", value: group } } as const] : [];
  const items = [
    ...volumes.map((name) => ({ name, content: { case: "object", value: volume } }) as const),
    ...vms,
    ...groups,
  ];
  const header = {
    name: "app.toml",
    set: "app",
    prune: random.chance(0.4),
    deleteDisks: random.chance(0.5),
    swapVolumes: random.chance(0.7),
    restart: random.chance(0.3),
  };
  return {
    request: [
      { project, message: { case: "header", value: header } },
      { project, message: { case: "declarations", value: { items } } },
    ],
    locks: [
      ...cluster
        .view()
        .vmsByName(project)
        .map(({ intent }) => intent.id),
    ],
  };
}

export const objectOperations: readonly Operation[] = [
  operation(SecretService.method.createSecret, 0.5, (scene) => ({
    request: { name: "vendor", project: pickProject(scene), spec: { value: "first", purpose: "otlp-header" } },
  })),
  operation(ProjectService.method.updateProject, 0.5, (scene) => {
    const named = { spec: { otlpHeaders: ["authorization=${secret:vendor}"] } };
    return { request: { name: pickProject(scene), ...scene.random.pick([named, { resetFields: ["otlpHeaders"] }]) } };
  }),
  ...allKinds.flatMap(operationsOf),
  operation(NotifierService.method.testNotifier, 0.2, (scene) => {
    const metadata = pickObject(scene, notifierKind)?.metadata;
    return metadata && { request: { name: metadata.name, project: metadata.project } };
  }),
  operation(CertificateService.method.renewCertificate, 0.5, (scene) => {
    const metadata = pickObject(scene, certificateKind)?.metadata;
    return metadata && { request: { name: metadata.id, project: metadata.project } };
  }),
  aboutGroup(GroupService.method.scaleGroup, ({ random }) => ({ count: random.below(4) })),
  aboutGroup(GroupService.method.undoGroup, ({ random }) => ({ toVersion: random.below(3) })),
  aboutGroup(GroupService.method.promoteGroup),
  aboutGroup(GroupService.method.restartGroup),
  aboutJob(JobService.method.runJob, 2),
  aboutJob(JobService.method.cancelJob, 0.4),
  operation(ImageService.method.importImage, 1, (scene) => ({
    request: importRequests(scene.random.pick(IMAGES), pickProject(scene), 1 + scene.random.below(3)),
  })),
  aboutImage(ImageService.method.deleteImage, 0.3),
  aboutImage(ImageService.method.shareImage, 0.3),
  aboutImage(ImageService.method.unshareImage, 0.3),
  operation(ApplyService.method.apply, 4, planApply),
  operation(ApplyService.method.undoApply, 1, (scene) => {
    const apply = pickAny(scene.random, scene.cluster.view().applies.values())?.value.apply;
    return { request: { project: apply?.projects[0] ?? pickProject(scene), stack: apply?.stackId ?? "" } };
  }),
  operation(ApplyService.method.diff, 0.5, (scene) => ({ request: planApply(scene).request as never })),
];
