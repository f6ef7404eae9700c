/** `blixard vm watch` */
import { create, equals } from "@bufbuild/protobuf";
import {
  VmFilterSchema,
  VmService,
  WatchVmsResponseSchema,
  VmSchema,
  type Vm,
  type WatchVmsResponse,
} from "#gen/api/blixard/v1/vm_pb.ts";
import { qualifiedName } from "#model/project.ts";
import { defineCommand } from "../../command.ts";
import { allProjectsOption, nodeOptions } from "../../node-options.ts";
import { requireDeleted, resumeStream } from "../../vm/resume-stream.ts";
import { createFilter, filterOptions } from "./vm-filter.ts";
import { printable } from "../../output/text.ts";
import { vmSentence } from "#view/vm-texts.ts";

export const vmWatch = defineCommand({
  description:
    "The command runs until Ctrl-C, or until the only VM is deleted. With -o json, it prints one WatchVmsResponse per line.",
  arguments: { vm: { description: "Name or ID of the only VM to show.", optional: true, complete: "vm" } },
  options: { ...filterOptions, allProjects: allProjectsOption, ...nodeOptions },
  examples: [
    { command: "blixard vm watch", explanation: "List all VMs, then print every change" },
    { command: "blixard vm watch web -o json", explanation: "Watch one VM, with one JSON object per line" },
  ],
  readOnly: true,
  run: async (context, { vm }, options) => {
    const { node, io, printer, signal } = context;
    const vms = await node.client(VmService);
    const names = new Map<string, string>();
    const { allProjects } = options;
    const nameOf = (each: Vm): string => (allProjects ? qualifiedName(each) : each.name);
    const filter = createFilter(options);
    // The node also reports VMs as deleted that have another state, label or node now.
    const isFiltered = !equals(VmFilterSchema, filter, create(VmFilterSchema));
    const request = { filter, allProjects, ...(vm !== undefined && { vm }) };
    const known = new Map<string, Vm>();
    const open = (isResumed: boolean) => onlyChanges(vms.watchVms(request, { signal, timeoutMs: 0 }), known, isResumed);
    for await (const message of resumeStream(context, open, "Only the result of changes until then is shown.")) {
      const { event } = message;
      if (event.case === "changed") names.set(event.value.id, nameOf(event.value));
      const time = new Date(io.now()).toISOString().slice(11);
      await printer.streamed(WatchVmsResponseSchema, message, () => {
        if (event.case === "changed")
          return [`${time}  ${printable(vmSentence({ ...event.value, name: nameOf(event.value) }))}`];
        if (event.case === "deleted")
          return [`${time}  ${names.get(event.value) ?? event.value} ${isFiltered ? "no longer matches" : "is gone"}`];
        return names.size === 0 ? [`${time}  ${isFiltered ? "no VM matches yet" : "there are no VMs yet"}`] : [];
      });
      if (event.case === "deleted") names.delete(event.value);
    }
    await requireDeleted(context, vm, "watch");
  },
});

/** Every watch begins with all VMs. A resumed one passes on only how they differ from `known`, which this keeps up. */
async function* onlyChanges(
  messages: AsyncIterable<WatchVmsResponse>,
  known: Map<string, Vm>,
  isResumed: boolean,
): AsyncGenerator<WatchVmsResponse> {
  const missing = new Set(known.keys());
  for await (const message of messages) {
    const { event } = message;
    if (event.case === "changed") {
      const before = missing.delete(event.value.id) ? known.get(event.value.id) : undefined;
      known.set(event.value.id, event.value);
      if (before !== undefined && equals(VmSchema, before, event.value)) continue;
    } else if (event.case === "deleted") known.delete(event.value);
    else if (event.case === "synced" && isResumed) {
      for (const value of missing) {
        known.delete(value);
        yield create(WatchVmsResponseSchema, { event: { case: "deleted", value } });
      }
    }
    yield message;
  }
}
