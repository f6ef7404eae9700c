/** What the steps of `blixard cluster test` do with a guest of the demo image. */
import type { MessageInitShape } from "@bufbuild/protobuf";
import { durationFromMs, durationMs } from "@bufbuild/protobuf/wkt";
import { GuestService } from "#gen/api/blixard/v1/guest_pb.ts";
import {
  NodeLossPolicy,
  RestartPolicy,
  type Vm,
  VmService,
  type VmSpecSchema,
  VmState,
} from "#gen/api/blixard/v1/vm_pb.ts";
import { BlixardError } from "#base/errors.ts";
import { diskCopyText } from "#view/vm-texts.ts";
import { readVmStates, requireVm } from "../../../client/read-vm-states.ts";
import type { CommandContext } from "../../../context.ts";
import { waitForVm } from "../../../vm/wait-for-vm.ts";
import { type TimeLimit, waitFor } from "../../../wait.ts";

/** Its calls are about the test's project, and its waits share one time limit. */
export interface StepContext extends CommandContext {
  readonly limit: TimeLimit;
}

type Settings = Omit<MessageInitShape<typeof VmSpecSchema>, "$typeName">;

export const IMAGE = "demo";
export const MIB = 2 ** 20;
export const DATA_BYTES = 4 * MIB;
const MEMORY_BYTES = 96 * MIB;
/** The cluster deletes the guests of a command that was killed. */
const LIFETIME_MS = 24 * 3_600_000;
/** The guests have only one disk. */
const DISK = "/dev/sda";

/** Resolves when the scheduler has placed the VM, or has said why it cannot. */
export async function createGuest(context: StepContext, name: string, settings: Settings): Promise<Vm> {
  const spec = {
    image: IMAGE,
    memoryBytes: BigInt(MEMORY_BYTES),
    lifetime: durationFromMs(LIFETIME_MS),
    // A second attempt would hide the failure of the first.
    restartPolicy: RestartPolicy.NEVER,
    onNodeLoss: NodeLossPolicy.HOLD,
    ...settings,
  };
  const created = requireVm(await context.node.client(VmService).createVm({ name, spec }));
  return waitUntil(context, created, "placed", ({ status }) =>
    status?.nodeId || status?.refusals.length ? undefined : "the leader has not answered",
  );
}

/** Undefined if the VM has a node. It leaves out the nodes that only refuse a second guest of the test. */
export function whyNotPlaced({ status }: Vm): string | undefined {
  if (status?.state !== VmState.PENDING) return undefined;
  const refusals = status.refusals.filter(({ reason }) => reason !== "anti_affinity");
  return refusals.map(({ nodeId, message }) => `${nodeId} ${message}`.trim()).join("; ") || status.message;
}

export function waitUntilRunning(context: StepContext, vm: Vm): Promise<Vm> {
  return waitForVm(context, context.limit, "running", vm);
}

export function waitForCopy(context: StepContext, vm: Vm): Promise<Vm> {
  return waitUntil(context, vm, "copied", (now) =>
    now.diskCopy?.state === "complete" ? undefined : diskCopyText(now),
  );
}

/** @param whyNot returns undefined when the goal is reached */
async function waitUntil(context: StepContext, { id, name }: Vm, goal: string, whyNot: (vm: Vm) => string | undefined) {
  const last = await waitFor(context, context.limit, {
    name,
    goal,
    hint: `\`blixard vm get ${name}\` shows its state.`,
    read: (call) => readVmStates(context.node.client(VmService), id, call),
    judge(vm) {
      if (vm === undefined) throw new BlixardError("VM_NOT_FOUND", `${name} was deleted during the test`);
      const reason = whyNot(vm);
      return reason === undefined ? undefined : { state: "waiting", detail: reason, reason };
    },
  });
  return requireVm({ vm: last });
}

/** Resolves with the output of the script. @throws BlixardError CLUSTER_TEST_FAILED with `failure` if the script fails */
export async function runScript({ node }: StepContext, vm: Vm, script: string, failure: string): Promise<string> {
  const command = { arguments: ["sh", "-e", "-o", "pipefail", "-c", script] };
  // The step has a time limit.
  const answer = await node.client(GuestService).runCommand({ vm: vm.id, command }, { timeoutMs: 0 });
  const textOf = (output: Uint8Array): string => Buffer.from(output).toString().trim();
  if (answer.exit?.code === 0 && answer.exit.signal === "") return textOf(answer.stdout);
  throw new BlixardError("CLUSTER_TEST_FAILED", failure, { cause: textOf(answer.stderr) || undefined });
}

/** Writes random data to the guest's disk, and resolves with its checksum. */
export function writeData(context: StepContext, vm: Vm): Promise<string> {
  const script = `head -c ${DATA_BYTES} /dev/urandom >/tmp/data
    dd if=/tmp/data of=${DISK} bs=1M conv=fsync status=none
    sha256sum </tmp/data
    rm /tmp/data`;
  return runScript(context, vm, script, `${vm.name} cannot write to its disk`);
}

/** @throws BlixardError CLUSTER_TEST_FAILED if the disk has other data */
export async function requireData(context: StepContext, vm: Vm, checksum: string): Promise<void> {
  // A move takes the guest's cache along, so the cache would hide a wrong disk.
  const script = `dd if=${DISK} bs=1M count=${DATA_BYTES / MIB} iflag=direct status=none | sha256sum`;
  if ((await runScript(context, vm, script, `${vm.name} cannot read its disk`)) === checksum) return;
  throw new BlixardError("CLUSTER_TEST_FAILED", `the disk on ${nodeOf(vm)} does not have the data that was written`);
}

/** Moves the running guest. @param node empty: the scheduler chooses @throws if the guest has restarted */
export async function moveGuest(context: StepContext, vm: Vm, node = "") {
  const readBootId = (): Promise<string> =>
    runScript(context, vm, "cat /proc/sys/kernel/random/boot_id", `${vm.name} does not answer`);
  const bootId = await readBootId();
  const startTimeMs = context.io.now();
  const asked = requireVm(await context.node.client(VmService).migrateVm({ vm: vm.id, node }));
  const moved = await waitForVm(context, context.limit, "migrated", asked);
  const moveMs = context.io.now() - startTimeMs;
  if ((await readBootId()) !== bootId)
    throw new BlixardError("CLUSTER_TEST_FAILED", `the guest has restarted on its way to ${nodeOf(moved)}`);
  const pause = moved.status?.migrationPause;
  return { moved, moveMs, pauseMs: pause && durationMs(pause) };
}

export function nodeOf({ status }: Vm): string {
  return status?.nodeId ?? "";
}
