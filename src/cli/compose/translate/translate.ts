/** Translates a Compose project into the tables of a TOML file. Begin here. */
import type { StackService } from "#gen/api/blixard/v1/stack_pb.ts";
import { formatDuration, parseSize } from "#base/quantity.ts";
import { DATA_LABEL, SERVICE_LABEL } from "#model/compose-labels.ts";
import { joinVolume } from "#model/vm/vm-disk.ts";
import { FOREIGN_VOLUMES } from "#model/vm/program-data.ts";
import { vmFields } from "#model/vm/vm-fields.ts";
import { isOnEveryMachine } from "#model/vm/vm-network.ts";
import { tableFormats } from "../../file/file-format.ts";
import { programKeyNames } from "../../file/file-programs.ts";
import { projectSettingKeys, serviceSettingKeys } from "../read/keys.ts";
import { entriesOf, itemsOf, numberOf, textOf, type Value, valueAt } from "../read/value.ts";
import { declareImages } from "./images.ts";
import { type Machine, planMachines, planOrder, planStartOrder } from "./machines.ts";
import { type Mount, planMounts } from "./mounts.ts";
import { objectName, programName } from "./names.ts";
import { aliasesOf, declareNetwork, extraHostsOf, hostnameOf, isSealed, type Member, networksOf } from "./networks.ts";
import {
  declareRoutes,
  needsService,
  type Port,
  publishByServices,
  publishedText,
  readPorts,
  refuseSharedPorts,
  withoutRoutedPorts,
} from "./ports.ts";
import { addCheck, addProgram, wholeMebibytes } from "./programs.ts";
import { type Condition, readServices, restartsAlways, restartsOnFailure, type Service } from "./services.ts";
import { type DeclaredMachine, stackServicesOf } from "./stack-services.ts";
import { type Line, Table } from "./tables.ts";
import type { Translation } from "./translation.ts";
import { addGrants, addVariables } from "./variables.ts";

const MEBIBYTE = 1024 ** 2;
const DEFAULT_MEMORY_BYTES = 1024 * MEBIBYTE;
/** The limit of a container does not include a kernel. */
const KERNEL_BYTES = 128 * MEBIBYTE;
/** A check that may fail for longer needs more than the shortest default of `boot_timeout`. */
const USUAL_PATIENCE_MS = 90_000;
/** This is the default of `boot_timeout` without KVM, so adding it never shortens the time. */
const BOOT_MS = 600_000;

interface Plans {
  readonly services: readonly Service[];
  readonly mounts: ReadonlyMap<Service, readonly Mount[]>;
  readonly images: ReadonlyMap<Service, string>;
  readonly order: ReadonlyMap<Machine, ReadonlyMap<string, Condition>>;
}

type Kind = "group" | "vm" | "job";

export function translate(translation: Translation): {
  readonly lines: Iterable<Line>;
  readonly services: readonly StackService[];
} {
  const { project, prefix, settings } = translation;
  const services = readServices(translation);
  const images = declareImages(translation, services);
  const mounts = planMounts(translation, services, images);
  const machines = planMachines(translation, services, mounts);
  const plans = { services, mounts, images, order: planOrder(machines) };
  const declared = machines.map((machine) => declareMachine(translation, machine, plans));
  declareNetwork(translation, declared);
  declareBackup(translation, prefix, `${DATA_LABEL}=${prefix}`, valueAt(settings, "backup"));
  for (const [kind, list] of otherSettings(settings, projectSettingKeys)) declareOthers(translation, kind, list);
  const top = new Table(project.root, {
    set: prefix,
    env_file: project.envFiles.map((path) => translation.pathOf(path)),
  });
  top.set("default_project", textOf(settings, "project"), valueAt(settings, "project"));
  return { lines: linesOf(translation, top), services: stackServicesOf(translation, declared, plans) };
}

function* linesOf(translation: Translation, top: Table): Iterable<Line> {
  yield* top.lines();
  for (const { kind } of tableFormats) for (const table of translation.tablesOf(kind)) yield* table.lines(kind);
}

function otherSettings(settings: Value | undefined, own: object) {
  return entriesOf(settings).filter(([name]) => !Object.hasOwn(own, name));
}

function declareOthers(translation: Translation, kind: string, list: Value): void {
  if (!tableFormats.some((format) => format.kind === kind) || list.items === undefined) {
    const known = Object.keys(projectSettingKeys).join(", ");
    return translation.report.refuse(list, `expected one of ${known}, or a kind of object with a list of its tables`);
  }
  for (const item of list.items)
    translation.passOn(kind, translation.declare(kind, textOf(item, "name"), item), entriesOf(item));
}

function declareBackup(translation: Translation, name: string, select: string, settings: Value | undefined): void {
  if (settings === undefined) return;
  const table = translation.declare("backup-policy", name, settings);
  table.set("select", select);
  translation.passOn("backup-policy", table, entriesOf(settings));
}

function refuseBackup(translation: Translation, backup: Value, image = ""): void {
  const { options, report } = translation;
  if (options.readsImages === true && options.imageVolumes?.has(image) !== true) translation.needsImageVolumes = true;
  else report.refuse(backup, "the service has no volume to back up");
}

function declareMachine(translation: Translation, machine: Machine, plans: Plans): Member & DeclaredMachine {
  const { prefix } = translation;
  const { name, services, isJob, hasVolumes } = machine;
  const [main] = services;
  const connected = machine.runsIn === undefined ? [...services, ...machine.borrowers] : [];
  const networks = [...new Set(connected.flatMap((service) => networksOf(translation, service)))];
  const ports = publishedPortsOf(translation, machine);
  // Only a single VM can be tied to the machine that has an address.
  const isTied = ports.some(({ hostAddress }) => !isOnEveryMachine(hostAddress));
  const mayEnd = !isJob && staysStopped(machine);
  const kind = isJob ? "job" : hasVolumes || isTied || mayEnd ? "vm" : "group";
  const table = translation.declare(kind, name, main.value);
  const after = plans.order.get(machine);
  table.set("image", plans.images.get(main), valueAt(main.value, "image"));
  table.set("after", after, valueAt(main.value, "depends_on"));
  table.set("labels", new Map([[SERVICE_LABEL, name], ...(hasVolumes ? [[DATA_LABEL, prefix] as const] : [])]));
  if (kind === "job") addTriggers(translation, machine, plans, table);
  else addCount(translation, machine, kind, table);
  table.set("runs_in", machine.runsIn);
  addResources(translation, machine, table);

  table.set("network", networks.length === 0 ? undefined : prefix);
  if (networks.length > 0 && !isJob) table.set("aliases", aliasesOf(translation, machine, plans.services));
  table.set("hostname", hostnameOf(translation, main, kind === "group"), valueAt(main.value, "hostname"));
  table.set("extra_hosts", extraHostsOf(translation, connected), valueAt(main.value, "extra_hosts"));
  const { shared = [], own = [] } = Object.groupBy(withoutRoutedPorts(translation, machine, ports), (port) =>
    needsService(translation, kind, port) ? "shared" : "own",
  );
  table.set("publish", own.map(publishedText), own[0]?.origin);
  publishByServices(translation, machine, shared);
  const hasRoutes = declareRoutes(translation, machine);

  addPrograms(translation, machine, kind, plans, table);
  for (const { name: service, settings } of services) {
    const backup = valueAt(settings, "backup");
    if (backup !== undefined && !hasVolumes && machine.runsIn === undefined)
      refuseBackup(translation, backup, plans.images.get(main));
    declareBackup(translation, objectName(prefix, service), `${SERVICE_LABEL}=${machine.runsIn ?? name}`, backup);
    if (backup !== undefined) translation.attribute(service, "backup-policy", objectName(prefix, service));
  }
  return { machine, kind, ports, mayEnd, table, networks, hasClients: hasRoutes || ports.length > 0 };
}

/** A group would start a program again that has completed, and a job would wait for one that lasts. A VM suits both. */
function staysStopped({ services }: Machine): boolean {
  const [{ value, lifetime, count }] = services;
  const hasKeyOfGroups = services.some(({ settings }) => entriesOf(settings).some(([key]) => isOnlyForGroups(key)));
  if (count !== undefined || hasKeyOfGroups) return false;
  return lifetime === "may end" || (lifetime === "unknown" && restartsOnFailure(value));
}

function isOnlyForGroups(key: string): boolean {
  const has = (kind: Kind): boolean =>
    tableFormats.some((format) => format.kind === kind && format.keys.some(({ name }) => name === key));
  return has("group") && !has("vm");
}

function publishedPortsOf(translation: Translation, { services }: Machine): readonly Port[] {
  const ports = services.flatMap((service) => {
    const own = readPorts(translation, service);
    if (own[0] === undefined || !isSealed(translation, networksOf(translation, service))) return own;
    return (
      translation.report.note(
        own[0].origin,
        "as in Docker, nothing is published, because none of its networks leads outside",
      ) ?? []
    );
  });
  refuseSharedPorts(translation, ports);
  return ports;
}

function addCount({ report }: Translation, { services, hasVolumes }: Machine, kind: Kind, table: Table): void {
  const [{ value, count }] = services;
  if (kind === "group") {
    table.set("count", count, valueAt(value, "deploy", "replicas"));
    if (textOf(value, "deploy", "update_config", "order") === "stop-first") table.set("overlap", false);
    return;
  }
  if (count === 0) table.set("stopped", true);
  if (!hasVolumes) table.set("root", "ephemeral");
  for (const service of services.filter((each) => (each.count ?? 1) > 1))
    report.note(service.value, "it runs once, because its volume or its address can belong to only one VM");
}

function addTriggers(
  { report }: Translation,
  { name, services: [main] }: Machine,
  { order }: Plans,
  table: Table,
): void {
  const [schedule, second] = itemsOf(main.value, "triggers", "schedule");
  if (second !== undefined) report.refuse(second, "a job has one schedule. Add another job that extends this one.");
  const cron = valueAt(main.settings, "schedule") ?? valueAt(schedule, "cron");
  table.set("schedule", textOf(cron), cron);
  table.set("time_zone", textOf(schedule, "timezone"), schedule);
  const isAwaited = order.values().some((after) => after.has(name));
  if (cron === undefined && (isAwaited || main.role === "triggered" || main.count === 0)) table.set("on_demand", true);
}

function addResources(translation: Translation, { services, borrowers, runsIn }: Machine, table: Table): void {
  const [main] = services;
  const limitsOf = (own: string, nested: string, among: readonly Service[] = services) =>
    among.map(
      ({ value }) => numberOf(value, own) || numberOf(value, "deploy", "resources", "limits", nested) || undefined,
    );
  const memoryLimits = limitsOf("mem_limit", "memory");
  const memoryBytes = services.map(({ value, settings, role }, index) => {
    const kernelBytes = index === 0 ? KERNEL_BYTES : 0;
    const shmBytes = numberOf(value, "shm_size") ?? 0;
    const reserved =
      numberOf(value, "mem_reservation") ?? numberOf(value, "deploy", "resources", "reservations", "memory") ?? 0;
    const limit = memoryLimits[index];
    const chosen = chosenMemoryOf(translation, settings);
    if (chosen !== undefined || limit !== undefined) return chosen ?? Math.max(limit ?? 0, shmBytes) + kernelBytes;
    // A program that runs once at the start uses the memory that the others will need later.
    if (index > 0 && role === "task") return shmBytes;
    return (
      Math.max(chosenMemoryOf(translation, translation.settings) ?? DEFAULT_MEMORY_BYTES, reserved + kernelBytes) +
      shmBytes
    );
  });
  table.set(
    "memory",
    wholeMebibytes(sumOf([...memoryBytes, ...limitsOf("mem_limit", "memory", borrowers)])),
    valueAt(main.settings, "memory") ?? valueAt(main.value, "mem_limit"),
  );
  const cpuLimits = limitsOf("cpus", "cpus");
  const vcpus = Math.ceil(
    sumOf(services.map(({ value }, index) => cpuLimits[index] ?? numberOf(value, "cpu_count") ?? 0)),
  );
  if (vcpus > 1) table.set("vcpus", vcpus, valueAt(main.value, "cpus"));
  if (!cpuLimits.includes(undefined) && runsIn === undefined)
    table.set(
      "cpu_limit",
      Math.max(vmFields.cpuLimit.minimum, Number(sumOf(cpuLimits).toFixed(3))),
      valueAt(main.value, "cpus"),
    );
  const stopMs = services.flatMap(({ value }) => numberOf(value, "stop_grace_period") ?? []);
  const { minimum, maximum } = vmFields.stopTimeoutMs;
  if (stopMs.length > 0) table.set("stop_timeout", formatDuration(Math.min(maximum, Math.max(minimum, ...stopMs))));
}

function chosenMemoryOf({ report }: Translation, settings: Value | undefined): number | undefined {
  const memory = valueAt(settings, "memory");
  if (memory === undefined || textOf(memory) === "") return undefined;
  return parseSize(textOf(memory), vmFields.memoryBytes) ?? report.refuse(memory, "expected a size such as 512MiB");
}

function sumOf(numbers: readonly (number | undefined)[]): number {
  return numbers.reduce<number>((sum, each) => sum + (each ?? 0), 0);
}

function addPrograms(
  translation: Translation,
  machine: Machine,
  kind: Kind,
  { mounts, images }: Plans,
  table: Table,
): void {
  const { services } = machine;
  const [main] = services;
  const volumesOf = (service: Service) => (mounts.get(service) ?? []).filter((mount) => mount.kind === "volume");
  const volumeNames = new Set([...services, ...machine.borrowers].flatMap(volumesOf).map(({ name }) => name));
  const foreign = Array.from(volumeNames, (name) => ({ name, path: `${FOREIGN_VOLUMES}/${name}` }));
  const patiencesMs: number[] = [];
  const modes: string[] = [];
  for (const service of services) {
    const { name, value, role } = service;
    const own = service === main ? table : table.child("programs").child(programName(name), value);
    own.set("image", images.get(service), valueAt(value, "image"));
    const grants = addGrants(translation, service, own);
    modes.push(...grants.modes);
    addProgram(translation, service, [...(mounts.get(service) ?? []), ...grants.files], own);
    addVariables(translation, value, own);
    own.set("start_after", planStartOrder(machine, service), valueAt(value, "depends_on"));
    const asked = volumesOf(service);
    const held = foreign.filter((volume) => !asked.some((mount) => mount.name === volume.name));
    // A further program without any would get all of them, at the paths of the main one.
    const mounted = service === main ? [...asked, ...held] : asked.length > 0 ? asked : foreign.slice(0, 1);
    const inOrder = [...volumeNames].flatMap((volume) => mounted.filter((mount) => mount.name === volume));
    const key = machine.runsIn === undefined ? "volumes" : "borrowed_volumes";
    own.set(key, (service === main ? inOrder : mounted).map(joinVolume), valueAt(value, "volumes"));
    if (role === "server" && (kind === "vm" || service !== main) && restartsAlways(value)) own.set("restart", "always");
    if (role === "server") patiencesMs.push(addCheck(translation, service, own, images.get(service)));
    // The VM is ready when each program has passed its check or has completed.
    else if (service !== main) own.set("ready_command", "false");
  }
  table.set("secret_modes", [...new Set(modes)]);
  const patienceMs = Math.max(0, ...patiencesMs);
  const hasTasks = services.slice(1).some(({ role }) => role === "task");
  if (patienceMs > USUAL_PATIENCE_MS || hasTasks) table.set("boot_timeout", formatDuration(patienceMs + BOOT_MS));
  for (const service of services) {
    const { program = [], shared = [] } = Object.groupBy(otherSettings(service.settings, serviceSettingKeys), ([key]) =>
      service !== main && programKeyNames.includes(key) ? "program" : "shared",
    );
    const [volume] = mounts.get(main)?.filter((mount) => mount.kind === "volume") ?? [];
    if (kind === "vm" && volume !== undefined) refuseKeysOfGroups(translation, shared, volume.path);
    translation.passOn(kind, table, shared);
    if (program.length > 0) translation.passOn(kind, table.child("programs").child(programName(service.name)), program);
  }
}

/** The user may not know of the volume, if it comes from the image. */
function refuseKeysOfGroups({ report }: Translation, keys: readonly (readonly [string, Value])[], path: string): void {
  for (const [, value] of keys.filter(([key]) => isOnlyForGroups(key))) {
    const advice = "Remove the key, or put the folder under tmpfs.";
    report.refuse(value, `only a group has this key, and a service with data in ${path} is a single VM. ${advice}`);
  }
}
