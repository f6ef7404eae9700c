/**
 * Judges the rule that the result depends on the file, and not on the history. It shares no code with the planner: it
 * watches which programs start, and compares the cluster with a new one that has got only the last file.
 */
import assert from "node:assert/strict";
import { isDeepStrictEqual } from "node:util";
import { allKinds } from "#kinds/all-kinds.ts";
import { groupKind } from "#kinds/declared/group/group.ts";
import { jobKind } from "#kinds/declared/job/job.ts";
import { isBeingDeleted, wantedSettings } from "#model/vm/vm-intent.ts";
import type { SimulatedGuest } from "#runtime/simulated/simulated-host.ts";
import type { StoreView } from "#store/cache/store-view.ts";
import { type ClusterState, settle } from "./cluster-state.ts";
import { type ComposeFile, definitionOf, mountsOf, type Service, STACK } from "./compose-file.ts";
import type { Driver } from "./driver.ts";
import { splitProgram } from "#model/program-names.ts";

/** These kinds have data, or open it. They stay until the user deletes them. */
const KEPT = /^(?:volume|backup-target) /;
/** Several services can need these, so an orphan or a service without its profile may keep them. */
const SHARED = /^(?:network shop|rule shop-(?:default|front|back)|secret shop-token|\w+ shop-shop-test)$/;

/** Returns the variable of each program that has it, by the program's `WHO`. */
function variableByProgram(environment: readonly string[], name: string): ReadonlyMap<number, string> {
  return new Map(
    environment.flatMap((text) => {
      const [, program = "", who] = /^([\w-]+:)?WHO=(\d+)$/.exec(text) ?? [];
      const start = `${program}${name}=`;
      const value = environment.find((each) => each.startsWith(start))?.slice(start.length) ?? "";
      return who === undefined ? [] : [[Number(who), value] as const];
    }),
  );
}

function programsIn(environment: readonly string[] = []): readonly number[] {
  return [...variableByProgram(environment, "WHO").keys()].toSorted((a, b) => a - b);
}

/** Returns for each program those of its VM, group or job. */
function workloadsIn(view: StoreView): ReadonlyMap<number, readonly number[]> {
  const vms = view.vms().filter(({ intent }) => intent.owner === undefined && !isBeingDeleted(intent));
  const workloads = [
    ...vms.map(({ intent }) => wantedSettings(intent).spec),
    ...[...view.objects(groupKind), ...view.objects(jobKind)].map(({ spec }) => spec.vm),
  ].map((spec) => programsIn(spec?.environment));
  return new Map(workloads.flatMap((programs) => programs.map((who) => [who, programs] as const)));
}

/** Returns what the file says about the service. The other services say a part of that. */
function meaningOf(service: Service, file: ComposeFile) {
  const { settings, top } = definitionOf(service, file);
  const shares = ({ mounts }: Service): boolean =>
    mounts.some(({ source }) => source !== "" && service.mounts.some((own) => own.source === source));
  // Any service that mounts a volume can set its number of copies.
  const copies = file.services.filter((each) => shares(each) && each.keys["copies"] !== undefined).map(({ id }) => id);
  if (mountsOf(service).length > 0) return { settings, top, copies };
  const all = JSON.stringify(file.services.map((each) => definitionOf(each, file).settings));
  return {
    settings,
    top,
    // A command without `restart` counts as one that may end, if another service has `restart`.
    mayEnd: "command" in settings && !("restart" in settings) && all.includes('"restart":"always"'),
    // The members of a group must then pass their check.
    isAwaited: all.includes(`"${service.name}":{"condition":"service_healthy"}`),
  };
}

/** These keys of a service, and of the top of the file, say nothing about the VM. */
const OF_PROGRAM = ["image", "environment", "command", "entrypoint", "healthcheck", "secrets", "configs"];

/** Returns what the service asks of the VM that it shares. */
function demandsOf(service: Service, file: ComposeFile) {
  const { settings, top, ...others } = meaningOf(service, file);
  const isOfVm = ([key]: readonly [string, unknown]): boolean => !OF_PROGRAM.includes(key);
  return {
    ...others,
    mounts: mountsOf(service),
    settings: Object.entries(settings).filter(isOfVm),
    top: top.filter(isOfVm),
  };
}

function objectsIn(view: StoreView): readonly string[] {
  const objects = allKinds.flatMap((kind) =>
    Array.from(view.objects(kind), ({ metadata }) => [kind.name, metadata.name]),
  );
  return objects.filter(([, name]) => name?.startsWith(STACK)).map((each) => each.join(" "));
}

/** Each name that a service gives to an object has its ID, or the number in its name. No other service has those. */
function numbersIn(text: string): readonly number[] {
  return Array.from(text.matchAll(/(?:db|web|worker|site|token|conf)(\d+)/g), ([, number]) => Number(number));
}

/** Returns whether it belongs to a service that has left the file, or whose profile is not chosen. */
function isOfOthers(subject: string, { services }: ComposeFile): boolean {
  const applied = services.filter(({ profile }) => profile !== "omitted");
  const numbers = new Set(applied.flatMap(({ id, name }) => [id, ...numbersIn(name)]));
  return numbersIn(subject).some((number) => !numbers.has(number));
}

interface Applied {
  readonly hasPruned: boolean;
  /** See `Outcome`. */
  readonly declared: readonly string[];
}

export function createHistoryModel(view: () => StoreView) {
  /** Each program had this `VERSION` when it last started. */
  const versions = new Map<number, string>();
  const started = new Set<number>();
  let before = { workloads: workloadsIn(view()), guests: [] as readonly SimulatedGuest[] };
  /** The cluster has matched this file before the apply. */
  let matched: ComposeFile | undefined;

  function isUnchanged(
    who: number,
    file: ComposeFile,
    read: (service: Service, file: ComposeFile) => unknown,
  ): boolean {
    const [earlier, now] = [matched, file].map((each) => {
      const service = each?.services.find(({ id }) => id === who);
      return each && service && { service, meaning: read(service, each) };
    });
    if (now === undefined || earlier?.service.name !== now.service.name) return false;
    if (now.service.profile === "omitted" && before.workloads.get(who)?.length === 1) return true;
    return earlier.service.profile !== "omitted" && isDeepStrictEqual(earlier.meaning, now.meaning);
  }

  function checkService(service: Service, file: ComposeFile, guests: readonly SimulatedGuest[]): void {
    const { id, name, profile, version, role } = service;
    const [had, has] = [before.workloads.get(id), workloadsIn(view()).get(id)];
    const { activity } = definitionOf(service, file);
    if (profile === "omitted") {
      const hasSameName = matched?.services.some((each) => each.id === id && each.name === name) === true;
      if (had !== undefined && activity !== "idle" && hasSameName)
        assert.ok(has, `${name} is gone, because its profile was not chosen`);
    } else if (activity !== "idle")
      assert.equal(versions.get(id), `${version}`, `the version that ${name} has last run`);
    // A job also runs for those that wait for it.
    if (role === "job" || !isDeepStrictEqual(had, has) || !isUnchanged(id, file, meaningOf)) return;
    const own = before.guests.filter(({ request }) => programsIn(request.spec.environment).includes(id));
    // A group releases whole members.
    const shared = own.some(({ request }) => request.owner === undefined) ? demandsOf : meaningOf;
    if (has?.every((who) => isUnchanged(who, file, shared)) !== true) return;
    assert.ok(
      !started.has(id) && own.every((guest) => guests.includes(guest)),
      `${name} was restarted without a change`,
    );
  }

  return {
    onStart({ request: { spec } }: SimulatedGuest, programs: readonly string[]): void {
      const environment = spec.environment.filter((text) => programs.includes(splitProgram(spec, text).program));
      for (const [who, version] of variableByProgram(environment, "VERSION")) {
        versions.set(who, version);
        started.add(who);
      }
    },

    beforeApply(guests: readonly SimulatedGuest[]): void {
      started.clear();
      before = { workloads: workloadsIn(view()), guests };
    },

    /** Call it after an undo, and after an apply that may have failed. */
    forgetFile: (): void => void (matched = undefined),

    /** Call it when an apply of a good file has succeeded. */
    async checkApply(file: ComposeFile, { hasPruned, declared }: Applied, driver: Driver): Promise<void> {
      await settle(view, driver);
      for (const service of file.services) checkService(service, file, driver.guests());
      const orphans = [...workloadsIn(view()).keys()].filter((who) => file.services.every(({ id }) => id !== who));
      if (hasPruned) assert.deepEqual(orphans, [], "programs that have left the file are there after --prune");
      const sparesSome = orphans.length > 0 || file.services.some(({ profile }) => profile === "omitted");
      const maySpare = (subject: string): boolean => sparesSome && (isOfOthers(subject, file) || SHARED.test(subject));
      const left = objectsIn(view()).filter((each) => !declared.includes(each) && !KEPT.test(each) && !maySpare(each));
      assert.equal(left.join(), "", `${left.join(", ")} should have gone with a key`);
      matched = file;
    },
  };
}

function hasProgram(state: ClusterState, who: number): boolean {
  return JSON.stringify([...state.values()]).includes(`WHO=${who}"`);
}

/** A service that runs without its profile still shares VMs and networks, so the new cluster must get it too. */
export function fileForNewCluster({ services }: ComposeFile, state: ClusterState): ComposeFile {
  const isLeftOver = ({ id, profile }: Service): boolean => profile === "omitted" && hasProgram(state, id);
  return { services: services.map((service) => (isLeftOver(service) ? { ...service, profile: "chosen" } : service)) };
}

/** Only data, orphans and services whose profile is not chosen may differ. */
export function checkAgainstNew({ services }: ComposeFile, state: ClusterState, fresh: ClusterState): void {
  const applied = services.filter(({ profile }) => profile !== "omitted");
  const listed = [...state.keys()].filter((subject) => subject.startsWith("listed ")).map((each) => each.split(" ")[1]);
  const spared = listed.filter((name) => applied.every((service) => service.name !== name));
  const omitted = services.filter(({ profile }) => profile === "omitted").map(({ name }) => name);
  for (const subject of new Set([...fresh.keys(), ...state.keys()])) {
    if (spared.length > 0 && isOfOthers(subject, { services })) continue;
    const mayDiffer = fresh.has(subject) ? spared.some((name = "") => omitted.includes(name)) : spared.length > 0;
    if ((mayDiffer && SHARED.test(subject)) || (KEPT.test(subject) && !fresh.has(subject))) continue;
    const [had, wanted] = [state, fresh].map((each) => ({ [subject]: each.get(subject) }));
    assert.deepEqual(had, wanted);
  }
}
