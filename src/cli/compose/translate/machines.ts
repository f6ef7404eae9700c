/**
 * Decides which services run together, and as what. Pure.
 *
 *   keeps running, no volume ─► group       shares a volume or a network with others ─► a program of their VM
 *   keeps running, a volume  ─► VM          runs to its end, by itself               ─► job
 *                                           has a schedule, and the volume of a VM   ─► job that runs in that VM
 *
 * A service with a volume is a VM and not a group of one, because a VM also keeps the folders that its image declares.
 */
import { listFirst } from "#model/names.ts";
import { MAIN_PROGRAM } from "#model/program-names.ts";
import { MAXIMUM_PROGRAMS } from "#model/vm/vm-programs.ts";
import { networkOwnerOf } from "../read/dependencies.ts";
import type { Mount } from "./mounts.ts";
import { objectName, programName } from "./names.ts";
import { type Condition, reachableFrom, type Service } from "./services.ts";
import type { Translation } from "./translation.ts";

export interface Machine {
  readonly name: string;
  /** The first one is the main program. */
  readonly services: readonly [Service, ...Service[]];
  /** These would be further programs, but have no replicas. */
  readonly idle: readonly Service[];
  /** Each of these is a job of its own, whose runs need the volumes and the networks of this VM. */
  readonly borrowers: readonly Service[];
  /** The job runs in the VM with this name. */
  readonly runsIn?: string;
  readonly isJob: boolean;
  readonly hasVolumes: boolean;
}

const NAMED_SERVICES = 12;
const LIFETIMES: readonly Service["lifetime"][] = ["lasts", "unknown", "may end"];

export function planMachines(
  translation: Translation,
  services: readonly Service[],
  mounts: ReadonlyMap<Service, readonly Mount[]>,
): readonly Machine[] {
  const volumesOf = (service: Service): readonly string[] =>
    mounts.get(service)?.flatMap((mount) => (mount.kind === "volume" ? mount.name : [])) ?? [];
  return groupServices(services, volumesOf).flatMap((members) => {
    // The VM ends with its main program, and is named after it.
    const servers = members.filter(({ role, count }) => role === "server" && count !== 0);
    const first = members.find(({ count }) => count !== 0) ?? members[0];
    const [main = first] = LIFETIMES.flatMap((wanted) => servers.filter(({ lifetime }) => lifetime === wanted));
    const hasVolumes = members.some((service) => volumesOf(service).length > 0);
    const borrowers = members.filter(({ role }) => role === "triggered" && main.role === "server" && hasVolumes);
    const others = members.filter((service) => service !== main && !borrowers.includes(service));
    const further = others.filter(({ count }) => count !== 0);
    const machine: Machine = {
      name: objectName(translation.prefix, main.name),
      services: [main, ...further],
      idle: others.filter(({ count }) => count === 0),
      borrowers,
      isJob: main.role !== "server",
      hasVolumes,
    };
    if (further.length > 0) reportSharing(translation, machine);
    return [machine, ...borrowers.map((service) => planBorrower(translation, service, machine))];
  });
}

function planBorrower({ prefix, report }: Translation, service: Service, { name: runsIn }: Machine): Machine {
  report.note(
    service.value,
    `it needs the data or the network of VM ${runsIn}, so it runs in that VM, with its memory`,
  );
  const name = objectName(prefix, service.name);
  return { name, services: [service], idle: [], borrowers: [], runsIn, isJob: true, hasVolumes: false };
}

type Members = readonly [Service, ...Service[]];

function groupServices(
  services: readonly Service[],
  volumesOf: (service: Service) => readonly string[],
): readonly Members[] {
  const leaders = new Map(services.map(({ name }) => [name, name]));
  const leaderOf = (name: string): string => leaders.get(name) ?? name;
  const unite = (one: string, other: string): void => {
    const [kept, dropped] = [leaderOf(one), leaderOf(other)];
    if (kept !== dropped) for (const [name, leader] of leaders) if (leader === dropped) leaders.set(name, kept);
  };
  const uses = services.flatMap((service) => volumesOf(service).map((volume) => ({ volume, service })));
  for (const users of Map.groupBy(uses, ({ volume }) => volume).values()) {
    // Jobs can have a volume one after the other.
    const server = users.find(({ service }) => service.role === "server")?.service;
    if (server !== undefined) for (const { service } of users) unite(server.name, service.name);
  }
  for (const { name, value } of services) {
    const owner = networkOwnerOf(value);
    if (owner !== undefined && leaders.has(owner)) unite(owner, name);
  }
  // A service may wait for one program of a VM, and another program for that service. Then it has to be in the VM too.
  const edges = new Map<string, string[]>();
  for (const { name, dependencies } of services.filter(({ role }) => role !== "triggered"))
    edges.getOrInsert(leaderOf(name), []).push(...dependencies.map((each) => leaderOf(each.name)));
  const reachable = reachableFrom(edges);
  for (const one of edges.keys()) for (const other of reachable(one)) if (reachable(other).has(one)) unite(one, other);
  const groups = Map.groupBy(services, ({ name }) => leaderOf(name));
  return [...groups.values()].flatMap(([first, ...others]): Members[] => (first ? [[first, ...others]] : []));
}

function reportSharing({ report }: Translation, { name, services }: Machine): void {
  const [main] = services;
  const names = listFirst(
    services.map((service) => service.name),
    NAMED_SERVICES,
  );
  const separate = "Mount a shared folder only where it is needed, or read-only in all services.";
  if (services.length > MAXIMUM_PROGRAMS + 1)
    report.refuse(
      main.value,
      `${names} share data, but a VM runs at most ${MAXIMUM_PROGRAMS + 1} programs. ${separate}`,
    );
  report.note(main.value, `${names} share data or a network, so they run in the VM ${name}, and need different ports`);
  for (const { role, value } of services) {
    if (role === "triggered")
      report.refuse(
        value,
        `a scheduled job can share only the VM of a service that keeps running and has a volume, unlike ${main.name}. Give the job volumes and a network of its own.`,
      );
  }
}

/** Returns the programs of its own VM that a service waits for. All of them are started anyway. */
export function planStartOrder({ services }: Machine, { dependencies }: Service): readonly string[] {
  return dependencies.flatMap(({ name, condition }) => {
    const other = services.find((service) => service.name === name);
    if (other === undefined || (condition === "started" && other.role !== "task")) return [];
    if (other === services[0]) return MAIN_PROGRAM;
    return other.role === "task" ? `${programName(name)}:completed` : programName(name);
  });
}

const STRENGTHS: readonly Condition[] = ["started", "ready", "completed"];

/** Returns what each machine waits for. */
export function planOrder(machines: readonly Machine[]): ReadonlyMap<Machine, ReadonlyMap<string, Condition>> {
  const homes = new Map(machines.flatMap((machine) => machine.services.map(({ name }) => [name, machine] as const)));
  return new Map(
    machines.map((machine) => {
      const after = new Map<string, Condition>();
      for (const { name, condition } of machine.services.flatMap(({ dependencies }) => dependencies)) {
        const other = homes.get(name);
        if (other === undefined || other === machine) continue;
        const [{ role, count }] = other.services;
        if (role === "triggered" || count === 0) continue;
        // A VM is ready only when its programs that run once have completed.
        const wanted = other.isJob ? "completed" : condition === "completed" ? "ready" : condition;
        if (STRENGTHS.indexOf(wanted) >= STRENGTHS.indexOf(after.get(other.name) ?? "started"))
          after.set(other.name, wanted);
      }
      return [machine, after];
    }),
  );
}
