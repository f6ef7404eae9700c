/** `blixard vm create --count`: several equal VMs with numbered names. */
import type { CreateVmRequest, Vm } from "#gen/api/blixard/v1/vm_pb.ts";
import { parseOperationId, parseVmName } from "#model/names.ts";
import { MAXIMUM_COUNT } from "#model/vm/vm-spec.ts";
import type { CommandContext } from "../../context.ts";
import { usageError } from "../../usage-error.ts";
import { wholeNumber } from "../../values.ts";
import type { WaitOptions } from "../../wait.ts";
import { changeSeveralVms, resultSentence } from "./vm-operation.ts";

/** @throws BlixardError USAGE */
export function parseCount(text: string): number {
  const count = wholeNumber(text);
  if (count >= 1 && count <= MAXIMUM_COUNT) return count;
  return usageError(`${count} is not a number of VMs`, `Use 1 to ${MAXIMUM_COUNT}.`);
}

export interface CreateMany {
  readonly count: number;
  /** Each VM gets its name and its operation ID with a number, so a repeated command has no further effect. */
  readonly request: CreateVmRequest;
  readonly options: WaitOptions;
  readonly createVm: (request: CreateVmRequest) => Promise<{ readonly vm?: Vm | undefined }>;
}

export async function createMany(context: CommandContext, many: CreateMany): Promise<void> {
  const { count, request, options, createVm } = many;
  if (count > 1) refuseSharedValues(request);
  const numbered = (number: number): CreateVmRequest => ({
    ...request,
    name: `${request.name}-${number}`,
    operationId: `${request.operationId}-${number}`,
  });
  // The last name and ID are the longest.
  parseVmName(numbered(count).name);
  parseOperationId(numbered(count).operationId);
  const goal = request.stopped ? "stopped" : "running";
  let answered = 0;
  try {
    // What is wrong with the first is wrong with all, for example an unknown image.
    const first = await createVm(numbered(1));
    await changeSeveralVms(context, {
      goal,
      references: Array.from({ length: count }, (_, index) => numbered(index + 1).name),
      options,
      async call(_name, index) {
        const response = index === 0 ? first : await createVm(numbered(index + 1));
        answered++;
        return response;
      },
      describe: (vm) => resultSentence({ goal, verb: "created", options }, vm),
    });
  } catch (error) {
    // Without this ID, the names of those that exist would be taken.
    if (context.signal.aborted && answered < count) {
      await context.io.stderr.write(
        `Some VMs may exist. To create the others, repeat the command with --operation-id ${request.operationId}.\n`,
      );
    }
    throw error;
  }
}

/** @throws BlixardError USAGE if a value can belong to one VM only. Without this check, the other VMs would not start. */
function refuseSharedValues({ spec }: CreateVmRequest): void {
  const network = spec?.network?.kind;
  const port = network?.case === "user" ? network.value.ports.find(({ hostPort }) => hostPort !== 0) : undefined;
  if (port !== undefined) {
    usageError(
      `host port ${port.hostPort} can belong to one VM only, but --count creates several`,
      `Use \`--publish ${port.guestPort}${port.protocol === "udp" ? "/udp" : ""}\`: the node then chooses a free port for each VM.`,
    );
  }
  if (network?.case === "bridge" && network.value.macAddress !== "")
    usageError("--count creates several VMs, and each needs its own MAC address", "Leave out --mac-address.");
}
