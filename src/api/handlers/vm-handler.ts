/** VmService: passes requests to admission and reads from the cache. */
import type { HandlerContext, ServiceImpl } from "@connectrpc/connect";
import { VmSchema, type VmService, type VmSpec, VmSpecSchema } from "#gen/api/blixard/v1/vm_pb.ts";
import { volumesOf } from "#disks/rules/vm-volumes.ts";
import { summarizeBackups } from "#control/backup/explain-backups.ts";
import { type ChangeKind, refuseWhileRestored } from "#control/vm/operation-legality.ts";
import { findImageVersion } from "#model/image/image-versions.ts";
import { imageOfVm, supportsPrograms } from "#model/image/image.ts";
import { parseImageDigest } from "#model/image/image-versions.ts";
import { callerWithFile, parseOrigin } from "#model/applied.ts";
import { parseOperationId, parseSnapshotName } from "#model/names.ts";
import { createTurns, flatMapInTurns } from "#base/turns.ts";
import { checkVariableNames } from "#model/vm/variable-mistakes.ts";
import type { Vm } from "#model/vm/vm.ts";
import { requireSteadyVolumes, type SnapshotChange } from "#disks/rules/vm-snapshot.ts";
import { networkInputFromMessage } from "#wire/vm-network-codec.ts";
import { vmSpecInputFromMessage } from "#wire/vm-spec-codec.ts";
import { estimateVmBytes, listedVmToMessage, type ShownVm, vmToMessage } from "#wire/vm-message.ts";
import { findVm } from "#store/cache/find.ts";
import { endOfLifetime } from "#store/cache/measured-periods.ts";
import { createSnapshotQuota } from "#disks/leader/snapshot-quota.ts";
import { vmSnapshotMapping } from "#wire/vm-snapshot-codec.ts";
import { principalOf, requestOf } from "../call/call.ts";
import type { ServerPorts } from "../ports.ts";
import { attachConsole } from "./attach-console.ts";
import { followVmLog, readStoredLog } from "./log/follow-vm-log.ts";
import { type Page, pageNameOf, type PageRequest, parsePageRequest, readPage, selectPage } from "./pages.ts";
import { type Candidates, searchVms, summarizeVms } from "./search-vms.ts";
import { showTo } from "./shown-objects.ts";
import { candidatesOf, parseVmFilter, type VmFilter, vmsInOrder } from "./vm-filter.ts";
import { watchVms } from "./watch-vms.ts";
import { type Present, withTrueValues } from "#wire/hidden-values.ts";
import { withNewestSecrets } from "#kinds/declared/secret/vm-secrets.ts";
import { withCrashWarning } from "#model/vm/crash-loop.ts";
import { findOlderKernel } from "#store/cache/older-kernels.ts";
import type { RestartScope } from "#control/vm/plan-program-restart.ts";

interface VmRequest {
  /** Name or ID. */
  readonly vm: string;
  readonly project: string;
}

interface ChangeRequest extends VmRequest, RestartScope {
  readonly operationId: string;
  readonly force?: boolean;
  readonly fromDisk?: boolean;
  readonly purge?: boolean;
  readonly file?: string;
}

type VmMethods = Partial<ServiceImpl<typeof VmService>>;

export function createVmHandler(ports: ServerPorts): ServiceImpl<typeof VmService> {
  const { admission, placements } = ports;
  const reply = async (changed: Promise<Vm>) => ({ vm: inDetail(ports, await changed) });

  const change = (kind: ChangeKind) => async (request: ChangeRequest, context: HandlerContext) => {
    const { vm, force, fromDisk, purge, programs, onlyChanged, file = "" } = request;
    const { caller, ...rest } = requestOf(request, context);
    const input = { vm, force, fromDisk, purge, ...rest, caller: callerWithFile(caller, parseOrigin(file, "file")) };
    return reply(admission.changeVm(kind, { ...input, programs, onlyChanged }, context.signal));
  };

  return {
    ...createVmReads(ports),
    ...createMachineCalls(ports),
    async createVm(request, context) {
      const { name, stopped, template } = request;
      const spec = withTrueValues(VmSpecSchema, request.spec, "spec");
      checkVariableNames(spec?.environment, "spec.environment");
      const input = { name, spec: vmSpecInputFromMessage(spec), stopped, template, ...requestOf(request, context) };
      const imageDigest = parseImageDigest(request.imageDigest, "imageDigest");
      return reply(admission.createVm({ ...input, imageDigest }, context.signal));
    },
    startVm: change("start"),
    stopVm: change("stop"),
    restartVm: change("restart"),
    pauseVm: change("pause"),
    resumeVm: change("resume"),
    suspendVm: change("suspend"),
    migrateVm: ({ vm, node, ...request }, context) =>
      reply(placements.migrate({ vm, node, ...requestOf(request, context) }, context.signal)),
    cancelVmMigration: ({ vm, ...request }, context) =>
      reply(placements.cancelMigration({ vm, ...requestOf(request, context) }, context.signal)),
    scrubVm: ({ vm, repair, ...request }, context) =>
      reply(placements.scrub({ vm, repair, ...requestOf(request, context) }, context.signal)),
    updateVm(request, context) {
      const { vm, removedLabels, removedVolumes, removedSecrets, removedFiles, removedPrograms, replaceRootDisk } =
        request;
      const readPresent = () => readSettings(ports, request, context);
      const spec = vmSpecInputFromMessage(withTrueValues(VmSpecSchema, request.spec, "spec", readPresent));
      checkVariableNames(spec.environment, "spec.environment");
      const expectedNetwork = networkInputFromMessage(request.expectedNetwork);
      const removed = { removedLabels, removedVolumes, removedSecrets, removedFiles, removedPrograms };
      const input = { vm, spec, ...removed, resetFields: request.resetFields, expectedNetwork, replaceRootDisk };
      return reply(admission.updateVm({ ...input, ...requestOf(request, context) }, context.signal));
    },
    deleteVm: change("delete"),
  };
}

/** An update changes the pending settings, if there are any. */
function readSettings(ports: ServerPorts, { vm, project }: VmRequest, context: HandlerContext): Present<VmSpec> {
  const stored = vmToMessage(findVm(ports.cache.snapshot(), vm, project));
  const shown = showTo(context, ports).message(VmSchema, stored);
  return { stored: stored.pending?.spec ?? stored.spec, shown: shown.pending?.spec ?? shown.spec };
}

function asShown({ cache, clock }: ServerPorts, vm: Vm): ShownVm {
  const view = cache.snapshot();
  const shown = withCrashWarning({ ...vm, intent: withNewestSecrets(view, vm.intent) }, clock.now());
  return { ...shown, expireTimeMs: endOfLifetime(view, vm), olderKernel: findOlderKernel(view, vm) };
}

function inDetail(ports: ServerPorts, vm: Vm) {
  const image = findImageVersion(ports.cache.snapshot(), imageOfVm(vm.intent), vm.intent.imageDigest);
  return { ...vmToMessage(asShown(ports, vm)), hasGracePeriod: image !== undefined && supportsPrograms(image) };
}

/** The cache answers these methods. */
function createVmReads(ports: ServerPorts) {
  const { trash, cache, clock } = ports;
  const find = ({ vm, project }: VmRequest): Vm => findVm(cache.snapshot(), vm, project);

  function readVms(filter: VmFilter, request: PageRequest): Page<Vm> {
    const { nodeId, matches, isSelected } = filter;
    const view = cache.snapshot();
    const rules = { nameOf: ({ intent }: Vm) => pageNameOf(intent), matches, bytesOf: estimateVmBytes };
    if (nodeId === undefined) return readPage(vmsInOrder(view, isSelected, request.after), request, rules);
    return selectPage(candidatesOf(view, filter).filter(matches), request, rules);
  }

  function selectVms(request: Parameters<typeof parseVmFilter>[0], { values, signal }: HandlerContext): Candidates {
    const view = cache.snapshot();
    const filter = parseVmFilter(request, principalOf(values), view);
    // A summary of the backups of every VM would take too long.
    const backupsOf = ({ intent }: Vm) =>
      view.backups.jobsOfVm(intent).some(({ failure }) => failure !== undefined)
        ? summarizeBackups(view.backups, intent)
        : undefined;
    const nowMs = clock.now();
    const vms = candidatesOf(view, filter).map((vm) => withCrashWarning(vm, nowMs));
    return { vms, matches: filter.matches, backupsOf, turns: createTurns(clock, signal) };
  }

  return {
    getVm(request) {
      const vm = find(request);
      return {
        vm: { ...inDetail(ports, vm), backups: summarizeBackups(cache.snapshot().backups, vm.intent) },
      };
    },
    async listVms(request, { signal, values }) {
      const principal = principalOf(values);
      const page = readVms(parseVmFilter(request, principal, cache.snapshot()), parsePageRequest(request));
      const orphanCount = trash.countOrphans(principal);
      // Hiding a whole page at the end of the call would take too long for one turn.
      const show = showTo({ values }, ports);
      const vms = await flatMapInTurns(page.items, createTurns(clock, signal), (vm) =>
        show.message(VmSchema, listedVmToMessage(asShown(ports, vm))),
      );
      return { vms, nextPageToken: page.nextToken, orphanCount };
    },
    searchVms: (request, context) => searchVms(selectVms(request, context), request),
    summarizeVms: (request, context) => summarizeVms(selectVms(request, context)),
    async *watchVms(request, context) {
      const filter = parseVmFilter(request, principalOf(context.values), cache.snapshot());
      const onlyVmId = request.vm === undefined ? undefined : find({ ...request, vm: request.vm }).intent.id;
      const matches = (vm: Vm): boolean => (onlyVmId === undefined || vm.intent.id === onlyVmId) && filter.matches(vm);
      const toMessage = (vm: Vm) =>
        onlyVmId === undefined ? listedVmToMessage(asShown(ports, vm)) : inDetail(ports, vm);
      for await (const event of watchVms(cache, matches, context.signal)) {
        yield { event: event.case === "changed" ? { ...event, value: toMessage(event.value) } : event };
        // IDs are never reused, so there will be no more changes.
        if (onlyVmId !== undefined && cache.snapshot().vm(onlyVmId) === undefined) return;
      }
    },
  } satisfies VmMethods;
}

/** The node of the VM answers these methods, because it has the snapshots, the log and the console. */
function createMachineCalls({ machinesOf, placements, cache, clock, newOperationId }: ServerPorts) {
  const find = ({ vm, project }: VmRequest): Vm => findVm(cache.snapshot(), vm, project);
  const withinQuota = createSnapshotQuota(cache, clock);

  const changeSnapshots =
    (kind: SnapshotChange["kind"]) =>
    async (
      request: VmRequest & { readonly name: string; readonly operationId: string },
      { signal }: HandlerContext,
    ) => {
      const name = parseSnapshotName(request.name);
      const operationId = parseOperationId(request.operationId) ?? newOperationId();
      const vm = find(request);
      const { intent } = vm;
      refuseWhileRestored(`${kind} a snapshot of`, intent);
      // The node checks this too, but it may not have heard of a new volume yet.
      if (kind !== "delete") requireSteadyVolumes({ ...intent, disks: volumesOf(vm) });
      const wanted = { kind, name, operationId };
      const send = () =>
        placements.recordSnapshot(intent.id, wanted, () => machinesOf(intent.id).changeSnapshots(intent.id, wanted));
      return { snapshot: vmSnapshotMapping.toWire(await withinQuota(intent, wanted, send, signal)) };
    };

  const open = (method: "openConsole" | "openSsh") => (request: VmRequest, signal: AbortSignal) => {
    const { id } = find(request).intent;
    return machinesOf(id)[method](id, signal);
  };

  return {
    createVmSnapshot: changeSnapshots("create"),
    restoreVmSnapshot: changeSnapshots("restore"),
    deleteVmSnapshot: changeSnapshots("delete"),
    async listVmSnapshots(request) {
      const { id } = find(request).intent;
      return { snapshots: (await machinesOf(id).listSnapshots(id)).map(vmSnapshotMapping.toWire) };
    },
    async *readVmLog(request, { signal }) {
      const { id: vmId } = find(request).intent;
      const tailBytes = Math.min(Number(request.tailBytes), Number.MAX_SAFE_INTEGER);
      const lines = request.tailLines;
      const tail = lines === undefined ? { tailBytes } : { tailBytes, tailLines: Math.min(lines, MAXIMUM_TAIL_LINES) };
      const log = (request.follow ? followVmLog : readStoredLog)({ vmId, tail, machinesOf, cache, clock }, signal);
      for await (const { data, skippedBytes, missingNodeId = "" } of log) {
        const isEmpty = data.length === 0 && skippedBytes === 0 && missingNodeId === "";
        if (!isEmpty) yield { data, skippedBytes: BigInt(skippedBytes), missingNodeId };
      }
    },
    attachVmConsole: (requests, { signal }) => attachConsole(requests, signal, open("openConsole")),
    connectVmSsh: (requests, { signal }) => attachConsole(requests, signal, open("openSsh")),
  } satisfies VmMethods;
}

const MAXIMUM_TAIL_LINES = 1_000_000;
