/**
 * Asks the databases on this node what their traffic cannot show, and turns the answers into spans, metrics and problems.
 * A database is known only by its traffic, and is forgotten when its guest or its settings change.
 */
import { vmDbConnectionCount, vmDbConnectionLimit, vmDbQuestions, vmDbWaits } from "#gen/telemetry/metrics.ts";
import { dbActivity } from "#gen/telemetry/spans.ts";
import type { Clock } from "#base/clock.ts";
import type { TraceContext } from "#base/trace-context.ts";
import type { CallParty } from "#model/calls/call-counts.ts";
import type { DatabaseNotice } from "#model/calls/held-locks.ts";
import { nameOfParty } from "#model/calls/observed-calls.ts";
import { vmAttributes, type VmIdentity } from "#model/telemetry/vm-attributes.ts";
import type { VmAssignment, VmStatus } from "#model/vm/vm.ts";
import type { GuestChannel } from "#runtime/guest-channel.ts";
import type { CallDetail } from "#telemetry/guest-port.ts";
import type { AttributesOf, Observer, Telemetry } from "#telemetry/port.ts";
import type { Result } from "./ask-database.ts";
import { COUNT_INTERVAL_MS, type Connections, DatabaseWatch } from "./database-watch.ts";
import type { SlowCall, Wait } from "./explain-waits.ts";
import { dialectOf, loginsOf, type Programs } from "./questions.ts";
import type { Client } from "./read-answer.ts";

export interface DatabaseVm extends VmIdentity {
  readonly status: Pick<VmStatus, "state">;
  readonly assignment: (Pick<VmAssignment, "generation"> & { readonly spec: Programs }) | undefined;
  readonly machine: { readonly guest: Pick<GuestChannel, "run"> } | undefined;
}

export interface DatabasesOptions {
  readonly findVm: (vmId: string) => DatabaseVm | undefined;
  /** Says whether the project lets the node read its calls. */
  readonly isRead: (project: string) => boolean;
  /** Says who has this address in the network of the VM. */
  readonly partyAt: (vmId: string, address: string) => CallParty | undefined;
  readonly recordSpan: (vmId: string, span: CallDetail) => void;
  readonly clock: Clock;
  readonly telemetry: Pick<Telemetry, "logger" | "metrics" | "tasks">;
}

export interface TracedCall extends SlowCall {
  readonly vmId: string;
  readonly protocol: string;
  readonly context: TraceContext;
  /** Its times are by a clock that is this far ahead of this node's. Default 0. */
  readonly clockOffsetMs?: number;
}

/** The message of the same name describes it. */
export interface FillingDatabase {
  readonly vmId: string;
  readonly system: string;
  readonly used: number;
  readonly limit: number;
  readonly client: string;
  readonly clientShare: number;
  readonly idleShare: number;
  readonly waitingShare: number;
}

export interface Databases extends Disposable {
  /** Resolves when the question that was due has ended. It never rejects. */
  follow(notice: DatabaseNotice): Promise<void>;
  /** Gives the call's span a child, if the database has said something about it. It never rejects. */
  explain(call: TracedCall): Promise<void>;
  listFilling(): readonly FillingDatabase[];
}

interface Database extends Pick<DatabaseNotice, "system" | "port"> {
  readonly vm: VmIdentity;
  readonly guest: object;
  readonly generation: number;
  readonly watch: DatabaseWatch;
  readonly ended: AbortController;
  readonly startTimeMs: number;
  readonly questions: Map<Result["kind"], number>;
  readonly waits: Map<Wait["type"], number>;
}

export const MAXIMUM_DATABASES_OF_VM = 4;
const METRICS_INTERVAL_MS = 10_000;

export function createDatabases(options: DatabasesOptions): Databases {
  const { clock, telemetry } = options;
  const known = new Map<string, readonly Database[]>();
  const stopping = new AbortController();

  function currentOf(vmId: string): readonly Database[] {
    const vm = options.findVm(vmId);
    const isCurrent = ({ guest, generation }: Database): boolean =>
      vm?.machine?.guest === guest && vm.assignment?.generation === generation && options.isRead(vm.project);
    const databases = known.get(vmId) ?? [];
    if (databases.every(isCurrent)) return databases;
    for (const { ended } of databases) ended.abort();
    known.delete(vmId);
    return [];
  }

  const listAll = (): readonly Database[] => [...known.keys()].flatMap(currentOf);
  const run = ({ vm: { vmId }, ended }: Database, work: () => Promise<unknown>): Promise<void> =>
    telemetry.tasks.run({ name: "guest_database", vmId, signal: ended.signal }, work).ended;

  async function follow(notice: DatabaseNotice): Promise<void> {
    const vm = options.findVm(notice.vmId);
    if (stopping.signal.aborted || vm?.status.state !== "running" || !options.isRead(vm.project)) return;
    const databases = currentOf(vm.vmId);
    let database = databases.find(({ port }) => port === notice.port);
    if (database === undefined && databases.length < MAXIMUM_DATABASES_OF_VM) {
      database = openDatabase(options, vm, notice);
      if (database !== undefined) known.set(vm.vmId, [...databases, database]);
    }
    const question = database?.watch.follow(notice);
    if (database !== undefined && question !== undefined) await run(database, () => question);
  }

  // Connections can end without a call, and the problem must end with them.
  const recounting = telemetry.tasks.repeat({ name: "guest_database", clock, signal: stopping.signal }, async () => {
    const filling = listAll().filter(({ watch }) => watch.isNearlyFull);
    await Promise.all(filling.map(({ vm: { vmId }, system, port }) => follow({ vmId, system, port })));
    return COUNT_INTERVAL_MS;
  });
  recounting.start(COUNT_INTERVAL_MS);
  const metrics = telemetry.metrics.observeGroup({
    name: "databases",
    metrics: [vmDbConnectionCount, vmDbConnectionLimit, vmDbQuestions, vmDbWaits],
    intervalMs: METRICS_INTERVAL_MS,
    timeoutMs: METRICS_INTERVAL_MS,
    collect: async (observer) => listAll().forEach((database) => observeDatabase(observer, database)),
  });

  return {
    follow,
    async explain(call) {
      await Promise.all(currentOf(call.vmId).map((each) => run(each, () => explainCall(options, each, call))));
    },
    listFilling: () =>
      listAll().flatMap((each) => {
        const { connections, isNearlyFull } = each.watch;
        return connections !== undefined && isNearlyFull ? describeFilling(options, each, connections) : [];
      }),
    [Symbol.dispose]() {
      stopping.abort();
      for (const { ended } of [...known.values()].flat()) ended.abort();
      known.clear();
      metrics[Symbol.dispose]();
    },
  };
}

function openDatabase(
  { clock, telemetry }: DatabasesOptions,
  { vmId, vmName, project, machine, assignment }: DatabaseVm,
  { system, port }: DatabaseNotice,
): Database | undefined {
  if (machine === undefined || assignment === undefined) return undefined;
  const [vm, { guest }, dialect] = [{ vmId, vmName, project }, machine, dialectOf(system)];
  const [ended, questions] = [new AbortController(), new Map<Result["kind"], number>()];
  const watch = new DatabaseWatch({
    guest,
    dialect,
    port,
    logins: loginsOf(dialect, assignment.spec),
    clock,
    stopped: ended.signal,
    onResult: (kind) => questions.set(kind, (questions.get(kind) ?? 0) + 1),
    onGiveUp(wasRefused) {
      const reason = wasRefused ? "it refuses the credentials in the VM's variables" : "the VM has no client for it";
      const attributes = { ...vmAttributes(vm), "db.system.name": system, "server.port": port };
      telemetry.logger.info(`stopped asking a database about its locks and connections, because ${reason}`, attributes);
    },
  });
  const { generation } = assignment;
  return { vm, system, port, guest, generation, watch, ended, startTimeMs: clock.now(), questions, waits: new Map() };
}

async function explainCall(options: DatabasesOptions, database: Database, call: TracedCall): Promise<void> {
  const { vmId, client, context: parent, startTimeMs, endTimeMs, clockOffsetMs = 0 } = call;
  const ownTimes = { startTimeMs: startTimeMs - clockOffsetMs, endTimeMs: endTimeMs - clockOffsetMs };
  const { wait, statement } = (await database.watch.explain({ client, ...ownTimes })) ?? {};
  // The call's own span has the statement, unless it was encrypted.
  const hidden = call.protocol === "tls" ? statement : undefined;
  if (wait === undefined && hidden === undefined) return;
  if (wait !== undefined) database.waits.set(wait.type, (database.waits.get(wait.type) ?? 0) + 1);
  const holder = wait?.holder && nameOf(options, database, wait.holder);
  const attributes = {
    "db.system.name": database.system,
    ...(hidden !== undefined && { "db.query.text": hidden }),
    ...(wait !== undefined && { "blixard.db.wait.type": wait.type }),
    ...(holder !== undefined && { "blixard.db.lock.holder": holder }),
    ...(wait?.statement !== undefined && { "blixard.db.lock.statement": wait.statement }),
  } satisfies AttributesOf<typeof dbActivity>;
  options.recordSpan(vmId, { parent, name: dbActivity.name, startTimeMs, endTimeMs, attributes });
}

function nameOf({ partyAt }: DatabasesOptions, { vm }: Database, client: Client): string {
  if (client.kind === "named") return client.name;
  if (client.kind !== "remote") return client.kind === "local" ? "a client in the database's own VM" : client.kind;
  const party = partyAt(vm.vmId, client.address);
  if (party === undefined) return "an unknown client";
  return party.kind === "outside" || party.kind === "route" ? "a client from outside" : nameOfParty(party);
}

/** The members of a group count together. */
function describeFilling(options: DatabasesOptions, database: Database, connections: Connections): FillingDatabase {
  const { used, limit, clients } = connections;
  const sumOf = (some: Connections["clients"], figure: "connections" | "idle" | "waiting" = "connections"): number =>
    some.reduce((sum, each) => sum + each[figure], 0);
  const byName = [...Map.groupBy(clients, ({ client }) => nameOf(options, database, client))];
  const [client = "", own = []] = byName.toSorted(([, one], [, other]) => sumOf(other) - sumOf(one))[0] ?? [];
  const shareOf = (part: number, all: number): number => Math.min(1, part / Math.max(1, all));
  return {
    vmId: database.vm.vmId,
    system: database.system,
    used,
    limit,
    client,
    clientShare: shareOf(sumOf(own), sumOf(clients)),
    idleShare: shareOf(sumOf(own, "idle"), sumOf(own)),
    waitingShare: shareOf(sumOf(own, "waiting"), sumOf(own)),
  };
}

function observeDatabase(observer: Observer, { vm, system, port, watch, ...counts }: Database): void {
  const attributes = { ...vmAttributes(vm), "db.system.name": system, "server.port": port };
  const { used = 0, limit = 0 } = watch.connections ?? {};
  if (limit > 0) {
    observer.observe(vmDbConnectionCount, used, attributes);
    observer.observe(vmDbConnectionLimit, limit, attributes);
  }
  for (const [result, count] of counts.questions)
    observer.observe(vmDbQuestions, count, { ...attributes, "blixard.db.question.result": result }, counts.startTimeMs);
  // A counter that begins with its first event would have no rate for that event.
  const type = system === "redis" ? "busy" : "lock";
  const waits = counts.waits.get(type) ?? 0;
  observer.observe(vmDbWaits, waits, { ...attributes, "blixard.db.wait.type": type }, counts.startTimeMs);
}
