/**
 * Decides where the telemetry of guests goes: to the destination of their project if it has one, and otherwise to those
 * of the site. Each destination has a forwarder for each signal, apart from the node's own routes.
 *
 * On the node's routes, one guest could fill the queue and the spool, or put a destination into the state `failing`,
 * which pages an operator. A project's destination replaces the site's, because a team with its own backend usually
 * wants its data out of the shared one.
 */
import { rm } from "node:fs/promises";
import { join } from "node:path";
import { telemetryForwarded } from "#gen/telemetry/metrics.ts";
import type { VmIdentity } from "#model/telemetry/vm-attributes.ts";
import type { GuestSignal } from "../guest-port.ts";
import { createInertMetrics } from "../metrics/inert-metrics.ts";
import type { RoutesOptions } from "../otlp/destination-route.ts";
import type { DestinationStatus } from "../otlp/destination-status.ts";
import type { EncodedRequest } from "../otlp/encode/encoded-request.ts";
import { createForwarder, type OwnedRequest } from "../otlp/forwarder.ts";
import { createRoutes, type Destinations, type Ending } from "../otlp/routes.ts";
import { systemDisk } from "../otlp/spool/spool-disk.ts";
import type { CounterCell } from "../port.ts";
import type { OtlpOptions, SpoolOptions } from "../telemetry-options.ts";

export interface GuestRoutes extends Ending {
  /** False until the project's destination is known: its data must not go to the site by mistake. */
  isReady(project: string): boolean;
  forward(vm: VmIdentity, signal: GuestSignal, request: EncodedRequest): void;
  /** Returns whether a destination of the project's metrics is set up for totals, and so may drop deltas. */
  expectsTotals(project: string): boolean;
  /** Returns the state of each signal of each project that has a destination. */
  projectStates(): readonly ProjectState[];
  /** Replaces the destinations of all projects. Call it again only after it has resolved. */
  setProjects(projects: readonly ProjectDestination[]): Promise<void>;
}

export type ProjectState = Pick<DestinationStatus, "signal" | "state" | "lastError"> & { readonly project: string };

export interface ProjectDestination {
  readonly id: string;
  readonly name: string;
  /** Changes with `otlp`. */
  readonly generation: number;
  /** Undefined: this node does not get it at present. One that it has got stays, for the last data of its guests. */
  readonly otlp: OtlpOptions | undefined;
}

export interface GuestRoutesOptions extends RoutesOptions {
  readonly site: Destinations;
}

type Outlet = ReturnType<typeof openOutlet>;

/** The limit applies per signal. There may be many projects. */
const PROJECT_SPOOL_BYTES = 32 * 1024 * 1024;

export function createGuestRoutes(options: GuestRoutesOptions): GuestRoutes {
  const { spool, stderrLogger } = options;
  const site = openOutlet(
    "guests",
    options.site,
    options,
    spool && { ...spool, directory: join(spool.directory, "guests") },
  );
  const projects = new Map<string, { readonly project: ProjectDestination; readonly outlet: Outlet }>();
  const outlets = (): Outlet[] => [site, ...projects.values().map(({ outlet }) => outlet)];
  /** The projects that have a destination. Undefined until they are known. */
  let names: ReadonlySet<string> | undefined;
  const isReady = (project: string): boolean => names !== undefined && (projects.has(project) || !names.has(project));

  function openProject({ id, name }: ProjectDestination, otlp: OtlpOptions): Outlet {
    const own = spool && {
      ...spool,
      directory: join(spool.directory, "projects", id),
      maximumBytes: Math.min(spool.maximumBytes, PROJECT_SPOOL_BYTES),
    };
    try {
      return openOutlet(`project ${name}`, { traces: [otlp], metrics: [otlp], logs: [otlp] }, options, own);
    } catch (error) {
      stderrLogger.warn("the destination of a project cannot be used", { "blixard.project.name": name }, error);
      return openOutlet(`project ${name}`, { traces: [], metrics: [], logs: [] }, options, undefined);
    }
  }

  async function removeOtherSpools(ids: ReadonlySet<string>): Promise<void> {
    if (spool === undefined) return;
    const directory = join(spool.directory, "projects");
    try {
      for (const id of await systemDisk.list(directory)) {
        if (!ids.has(id)) await rm(join(directory, id), { recursive: true, force: true });
      }
    } catch (error) {
      stderrLogger.warn("cannot remove the spool of a project that has no destination any more", {}, error);
    }
  }

  return {
    isReady,
    forward({ project, vmId }, signal, { bytes, items }) {
      if (isReady(project)) (projects.get(project)?.outlet ?? site).forward(signal, { bytes, items, owner: vmId });
    },
    expectsTotals: (project) => (projects.get(project)?.outlet ?? site).expectsTotals,
    projectStates: () =>
      [...projects].flatMap(([project, { outlet }]) => outlet.states().map((state) => ({ ...state, project }))),
    async setProjects(wanted) {
      const byName = new Map(wanted.map((project) => [project.name, project]));
      const outdated = [...projects.values()].filter(({ project: { id, name, generation } }) => {
        return byName.get(name)?.id !== id || byName.get(name)?.generation !== generation;
      });
      const addNew = (): void => {
        for (const project of wanted) {
          const { name, otlp } = project;
          if (otlp !== undefined)
            projects.getOrInsertComputed(name, () => ({ project, outlet: openProject(project, otlp) }));
        }
      };
      addNew();
      names = new Set(byName.keys());
      // The old outlet may have the same spool, so it ends first. Until then, it puts everything there.
      for (const { outlet } of outdated) outlet.abort();
      await Promise.all(outdated.map(({ outlet }) => outlet.flush().then(outlet.close)));
      for (const { project } of outdated) projects.delete(project.name);
      addNew();
      await removeOtherSpools(new Set(wanted.map(({ id }) => id)));
    },
    flush: async () => void (await Promise.all(outlets().map((outlet) => outlet.flush()))),
    abort() {
      for (const outlet of outlets()) outlet.abort();
    },
    close: async () => void (await Promise.all(outlets().map((outlet) => outlet.close()))),
  };
}

/** @param owner names its routes in logs and metrics @throws BlixardError CONFIG_INVALID */
function openOutlet(
  owner: string,
  destinations: Destinations,
  options: RoutesOptions,
  spool: SpoolOptions | undefined,
) {
  const cells = new Set<CounterCell>();
  const routes = createRoutes(destinations, {
    ...options,
    spool,
    // The state of a destination pages the site's operators, and one bad request of a guest would change it.
    metrics: createInertMetrics(),
    logger: () => options.stderrLogger,
    owner,
    onExported(where, items, errorType) {
      const failure = errorType === undefined ? {} : { "error.type": errorType };
      const cell = options.metrics.bind(telemetryForwarded, { ...where, ...failure });
      cells.add(cell);
      cell.add(items);
    },
  });
  routes.start();
  const forwarders = routes.all.map(({ signal, sender, destination: { requestLimits } }) => {
    return { signal, ...createForwarder({ signal, sender, requestLimits }) };
  });
  return {
    expectsTotals: destinations.metrics.some(({ temporality = "cumulative" }) => temporality === "cumulative"),
    states: () => routes.all.map(({ signal, signals }) => ({ signal, ...signals.current() })),
    forward(signal: GuestSignal, request: OwnedRequest): void {
      for (const forwarder of forwarders) if (forwarder.signal === signal) forwarder.enqueue(request);
    },
    flush: () => Promise.all([routes, ...forwarders].map((each) => each.flush())),
    abort: () => routes.abort(),
    close: async (): Promise<void> => {
      await routes.close();
      for (const cell of cells) cell.remove();
    },
  };
}
