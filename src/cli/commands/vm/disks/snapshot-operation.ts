/** Shared by the commands that change the snapshots of a VM. */
import type { DescMessage, MessageShape } from "@bufbuild/protobuf";
import type { CallOptions, Client } from "@connectrpc/connect";
import { VmService } from "#gen/api/blixard/v1/vm_pb.ts";
import type { CommandContext } from "../../../context.ts";
import { waitForAnswer } from "../../../wait.ts";
import { nodeOptions, operationIdOption } from "../../../node-options.ts";
import { printable } from "../../../output/text.ts";

export const snapshotArgument = { description: "Name of the snapshot." } as const;
export const snapshotOptions = { operationId: operationIdOption, ...nodeOptions };

interface SnapshotRequest {
  readonly vm: string;
  readonly name: string;
  readonly operationId: string;
}

export interface SnapshotOperation<D extends DescMessage> extends Omit<SnapshotRequest, "operationId"> {
  readonly operationId: string | undefined;
  readonly schema: D;
  readonly call: (
    vms: Client<typeof VmService>,
    request: SnapshotRequest,
    options: CallOptions,
  ) => Promise<MessageShape<D>>;
  /** What has happened. */
  readonly lines: (response: MessageShape<D>) => readonly string[];
}

export async function changeSnapshot<D extends DescMessage>(
  context: CommandContext,
  { vm, name, operationId = context.io.randomHex(16), schema, call, lines }: SnapshotOperation<D>,
): Promise<void> {
  const vms = await context.node.client(VmService);
  const response = await waitForAnswer(context, `snapshot ${name}`, (options) =>
    call(vms, { vm, name, operationId }, options),
  );
  await context.printer.message(schema, response, () => lines(response).map(printable));
}
