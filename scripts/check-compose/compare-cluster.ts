/** Compares what a simulated cluster runs with the output of `docker-compose config`. */
import { posix } from "node:path";
import { quoteForShell } from "#base/shell-words.ts";
import type { StackService } from "#gen/api/blixard/v1/stack_pb.ts";
import { groupKind } from "#kinds/declared/group/group.ts";
import { targetOf } from "#kinds/declared/group/versions.ts";
import { jobKind, settingsOf } from "#kinds/declared/job/job.ts";
import { volumeKind } from "#kinds/declared/volume.ts";
import { readGivenVm } from "#kinds/vm-settings.ts";
import { ANONYMOUS_LABEL, SERVICE_LABEL } from "#model/compose-labels.ts";
import { MAIN_PROGRAM } from "#model/program-names.ts";
import { FOREIGN_VOLUMES } from "#model/vm/program-data.ts";
import { splitVolume } from "#model/vm/vm-disk.ts";
import { wantedSettings } from "#model/vm/vm-intent.ts";
import type { SimulatedGuest } from "#runtime/simulated/simulated-host.ts";
import type { StoreView } from "#store/cache/store-view.ts";
import { sourceOfImage } from "#test/simulation/edits/prepare-apply.ts";
import { differenceOf, type DockerProject, findDifferences, portText, programIn } from "./compare.ts";

export interface Cluster {
  readonly view: StoreView;
  readonly guests: readonly SimulatedGuest[];
  /** The stack has these, and something runs each of them. */
  readonly services: readonly StackService[];
}

type DockerService = DockerProject["services"][string];
type Running = ReturnType<typeof readService>;

const PROJECT = "default";
const CONDITIONS: Readonly<Record<string, readonly string[]>> = {
  service_started: ["started", "ready", "completed"],
  service_healthy: ["ready", "completed"],
  service_completed_successfully: ["completed", "ready"],
};

/** The settings are those with which its guest has booted. Without a guest, they are those that the next one gets. */
function readService({ view, guests }: Cluster, service: StackService) {
  const { kind, object, program } = service;
  const own = guests.filter(({ request }) => request.spec.labels[SERVICE_LABEL] === object);
  const [group, job] = [view.object(groupKind, PROJECT, object), view.object(jobKind, PROJECT, object)];
  const intent = kind === "vm" ? view.findVm(object, PROJECT)?.intent : undefined;
  const stored = intent
    ? wantedSettings(intent).spec
    : readGivenVm(group ? targetOf(group)?.vm : job && settingsOf(job).vm);
  const vm = own[0]?.request.spec ?? stored;
  const found = programIn(vm, program || MAIN_PROGRAM);
  const settings = vm.programs?.find(({ name }) => name === program) ?? vm;
  const image = (program === "" ? own[0]?.request.image : undefined) ?? view.images.get(found.image ?? "")?.value;
  return {
    ...found,
    service,
    source: image === undefined ? "" : sourceOfImage(image),
    count: own.length,
    versions: new Set(own.map(({ request }) => JSON.stringify([request.image.digest, request.spec.environment]))).size,
    readyCommand: settings.readyCommand ?? "",
    after: (intent ?? (group ?? job)?.metadata)?.valueSources?.after ?? {},
  };
}

/** @param notes of the conversion */
export function findDifferencesInCluster(
  project: DockerProject,
  cluster: Cluster,
  notes: readonly string[],
): readonly string[] {
  const running = new Map(cluster.services.map((service) => [service.name, readService(cluster, service)]));
  const wanted = Object.values(project.services).flatMap(({ ports }) => ports);
  const ports = cluster.services
    .flatMap(({ status }) => status?.ports ?? [])
    .map(({ hostAddress, hostPort, targetPort, protocol }) => {
      const isChosen = !wanted.some(({ published }) => Number.parseInt(published) === hostPort);
      const mayChoose = wanted.some(({ published, target }) => published === "0" && target === targetPort);
      return portText(hostAddress, `${isChosen && mayChoose ? 0 : hostPort}`, `${targetPort}/${protocol}`);
    });
  const left = [...running.keys()].filter((name) => !Object.hasOwn(project.services, name));
  return [
    ...differenceOf("the list of further services", left, []),
    ...findDifferences(project, { programOf: (name) => running.get(name), ports: new Set(ports) }, notes),
    ...compareVolumes(project, cluster.view, running),
    ...running.entries().flatMap(([name, ours]) => {
      const docker = project.services[name];
      if (docker === undefined) return [];
      return [
        ...compareCount(name, docker, ours, notes),
        ...differenceOf(`${name}.healthcheck`, ours.readyCommand, checkOf(docker)),
        ...compareDependencies(project, running, ours),
      ];
    }),
  ];
}

function countOf({ deploy, scale }: DockerService): number {
  return deploy?.replicas ?? scale ?? 1;
}

function compareCount(name: string, docker: DockerService, ours: Running, notes: readonly string[]): readonly string[] {
  const runsOnce = notes.some((note) => note.includes(`services.${name}: it runs once`));
  // A job has completed by now.
  const count = ours.service.kind === "job" ? 0 : runsOnce ? Math.min(1, countOf(docker)) : countOf(docker);
  return [
    ...differenceOf(`${name}.replicas`, ours.count, count),
    ...differenceOf(`the number of versions of ${name}`, ours.versions, Math.min(1, count)),
  ];
}

function checkOf({ healthcheck }: DockerService): string {
  const [form, ...words] = healthcheck?.test ?? [];
  if (healthcheck?.disable === true || form === "NONE") return "true";
  return form === "CMD" ? words.map((word) => quoteForShell(word)).join(" ") : (words[0] ?? "");
}

/** A VM waits for all that its programs wait for. Those start together, and a service without replicas never starts. */
function compareDependencies(project: DockerProject, running: ReadonlyMap<string, Running>, ours: Running) {
  const { name, object } = ours.service;
  const awaited = [...running.values()]
    .filter(({ service }) => service.object === object)
    .flatMap(({ service }) => Object.entries(project.services[service.name]?.depends_on ?? {}))
    .flatMap(([other, { condition }]) => {
      const [workload, docker] = [running.get(other)?.service.object, project.services[other]];
      const isAwaited = workload !== undefined && workload !== object && docker !== undefined && countOf(docker) > 0;
      return isAwaited ? { workload, condition } : [];
    });
  const tooWeak = awaited.filter(
    ({ workload, condition }) => !CONDITIONS[condition]?.includes(ours.after[workload] ?? ""),
  );
  const names = [...new Set(awaited.map(({ workload }) => workload))];
  return [
    ...differenceOf(`${name}.depends_on`, Object.keys(ours.after).toSorted(), names.toSorted()),
    ...differenceOf(`the list of weaker conditions of ${name}`, tooWeak, []),
  ];
}

/** Two mounts have the same volume exactly if they have the same source. Only a folder of the image gets a further one. */
function compareVolumes(project: DockerProject, view: StoreView, running: ReadonlyMap<string, Running>) {
  const mounts = [...running].flatMap(([service, { volumes }]) =>
    volumes.map(splitVolume).flatMap(({ name, path = "" }) => {
      const docker = project.services[service]?.volumes.find(({ target }) => posix.resolve("/", target) === path);
      const isAnonymous = view.object(volumeKind, PROJECT, name)?.metadata.labels[ANONYMOUS_LABEL] !== undefined;
      const isImplied = path.startsWith(FOREIGN_VOLUMES) || (isAnonymous && docker?.source === undefined);
      return isImplied ? [] : { place: `${service}:${path}`, name, source: docker?.source };
    }),
  );
  const placesBy = (key: "name" | "source") =>
    Array.from(Map.groupBy(mounts, (mount) => mount[key]).values(), (same) => same.map(({ place }) => place));
  const further = mounts.filter(({ source }) => source === undefined).map(({ place }) => place);
  return [
    ...differenceOf("the list of further mounts", further, []),
    ...differenceOf("the sharing of volumes", placesBy("name"), placesBy("source")),
  ];
}
