/** The sender's half of a migration: the other node prepares a machine, the guest goes there, the store decides. */
import { vmOperationDuration } from "#gen/telemetry/metrics.ts";
import { vmMigrate } from "#gen/telemetry/spans.ts";
import { BlixardError, causeChain, toBlixardError, withContext } from "#base/errors.ts";
import type { VmAssignment, VmMigration } from "#model/vm/vm.ts";
import type { MigrationEnd } from "#model/vm/vm-migration.ts";
import { backoffMs, pause } from "#base/waiting.ts";
import type { GuestState, Machine } from "#runtime/runtime.ts";
import type { VmEnvironment } from "./vm-environment.ts";
import { errorType } from "./vm-telemetry.ts";
import type { StepOrder } from "./step-effects.ts";

/** The other node gets its assignment at the same time as this one. */
const EXPECTATION_MS = 15_000;
const RETRY = { initialMs: 50, maximumMs: 2_000 };

/** Never rejects. @param mayMove the guest runs */
export async function sendGuest(
  environment: VmEnvironment,
  { assignment, trace }: StepOrder,
  machine: Machine,
  mayMove: boolean,
  signal: AbortSignal,
): Promise<MigrationEnd> {
  const { peerNodes, vmTelemetry } = environment;
  const { vmId, migration } = assignment;
  if (migration === undefined) return calledOff(new BlixardError("INTERNAL", "the VM has no other node"));
  const { telemetry } = vmTelemetry;
  const attributes = { ...vmTelemetry.identify(assignment), "blixard.vm.target_node": migration.toNodeId };
  const parent = migration.trace ?? trace.parent;
  try {
    const haltTimeMs = await telemetry.tracing.span(vmMigrate, { attributes, parent, links: trace.links }, async () => {
      const { state } = machine.migration;
      if (!mayMove || state === undefined) {
        throw new BlixardError(
          "VM_STATE_CONFLICT",
          `the guest ${mayMove ? "was started by another version" : "does not run"}`,
        );
      }
      if ((await environment.runtime.listSnapshots(vmId)).length > 0) {
        const deletion = `blixard vm snapshot delete ${assignment.vmName} NAME`;
        const message = `its snapshots cannot move. Delete them with \`${deletion}\`, then migrate or drain again`;
        throw new BlixardError("VM_STATE_CONFLICT", message);
      }
      await prepareReceiver(environment, vmId, migration, state, signal);
      return machine.migration.send(peerNodes.connect(vmId, migration), signal);
    });
    return { kind: "arrived", haltTimeMs };
  } catch (error) {
    const seconds = Math.max(0, environment.clock.now() - migration.timeMs) / 1000;
    telemetry.metrics
      .bind(vmOperationDuration, { "blixard.vm.operation": "migrate", ...errorType(error) })
      .record(seconds, migration.trace);
    return calledOff(error);
  }
}

function calledOff(error: unknown): MigrationEnd {
  return { kind: "called_off", failure: causeChain(error).join(": ") || toBlixardError(error).code };
}

async function prepareReceiver(
  { clock, peerNodes }: VmEnvironment,
  vmId: string,
  migration: VmMigration,
  state: GuestState,
  signal: AbortSignal,
): Promise<void> {
  const untilMs = clock.monotonicMs() + EXPECTATION_MS;
  for (let failures = 0; ; failures++) {
    signal.throwIfAborted();
    try {
      return await peerNodes.prepareMigration(vmId, migration, state, signal);
    } catch (error) {
      const isEarly = toBlixardError(error).code === "VM_NOT_ON_NODE" && clock.monotonicMs() < untilMs;
      signal.throwIfAborted();
      if (!isEarly) throw withContext(error, `${migration.toNodeId} could not take the guest`);
    }
    await pause(clock, backoffMs(failures, RETRY), signal);
  }
}

/**
 * Whether the VM stays on this node. Until there is an answer, the guest may already run on the other one.
 * @throws the reason of `stopped`
 */
export async function endMigration(
  { clock, endMigration: end, vmTelemetry }: VmEnvironment,
  { vmId, migration }: VmAssignment,
  how: MigrationEnd,
  stopped: AbortSignal,
): Promise<boolean> {
  for (let failures = 0; ; failures++) {
    stopped.throwIfAborted();
    try {
      return await end(vmId, migration?.epoch ?? 0, how);
    } catch (error) {
      if (failures === 0) {
        const message = "cannot find out who has the guest of a migration; trying again";
        vmTelemetry.telemetry.logger.warn(message, { "blixard.vm.id": vmId }, error);
      }
    }
    await pause(clock, backoffMs(failures, RETRY), stopped);
  }
}
