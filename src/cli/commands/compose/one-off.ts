/**
 * The VM of `compose run`. Its own program only waits, and the command runs beside it. So the command has a terminal, an
 * input and two outputs, which the program of a VM lacks.
 *
 * The VM has a short lifetime, which the command extends while it runs. If the command is killed, the cluster deletes the VM.
 */
import { setTimeout as delay } from "node:timers/promises";
import { durationFromMs } from "@bufbuild/protobuf/wkt";
import { GuestService } from "#gen/api/blixard/v1/guest_pb.ts";
import { type Vm, VmService } from "#gen/api/blixard/v1/vm_pb.ts";
import { BlixardError } from "#base/errors.ts";
import { succeeds } from "#base/waiting.ts";
import { DATA_LABEL, RUN_LABEL, SERVICE_LABEL } from "#model/compose-labels.ts";
import { fromRpcError } from "#wire/rpc-error.ts";
import { vmSpecToMessage } from "#wire/vm-spec-codec.ts";
import { requireVm } from "../../client/read-vm-states.ts";
import type { CommandContext } from "../../context.ts";
import { sendMounts } from "../../vm/send-mounts.ts";
import { mergeVmDrafts, type VmDraft } from "../../vm/vm-draft.ts";
import { waitForVm } from "../../vm/wait-for-vm.ts";
import { startLimit, VM_TIMEOUT_MS } from "../../wait.ts";
import type { GuestPlace } from "./guest-command.ts";
import { afterInterrupt, type OpenStack } from "./open-stack.ts";
import { MAIN_PROGRAM, splitProgram } from "#model/program-names.ts";
import { programFieldNames } from "#model/vm/vm-programs.ts";

/** Every program of a container image has it, also if the image has no shell: see guest/boot/roots. */
const BUSYBOX = "/run/blixard/busybox";
/** It outlasts an election, and the restart of a server. */
const LEASE_MS = 120_000;
const RENEWAL_INTERVAL_MS = 20_000;

/** Without a ready command, the check of the image would wait for the server that does not start here. */
const WAITING = { entrypoint: [BUSYBOX, "sleep", "inf"], command: [], readyCommand: "true", startAfter: [] };
const OWN_SETTINGS: VmDraft = { ...WAITING, restartPolicy: "never", rootDisk: "ephemeral", lifetimeMs: LEASE_MS };
/** Nobody can cut the power of a program in another VM, and the first process of a container ignores its stop signal. */
const ENDS_AT_ONCE: VmDraft = { init: true, stopSignal: "SIGTERM" };

/** Returns the settings with which one program of a service's VM runs once more, in the guest of `runsIn`. */
export function innerDraftOf(draft: VmDraft, program: string, runsIn: string): VmDraft {
  const { programs = [], environment = [], secrets = {}, files = [], secretModes = [], credentialMarks = [] } = draft;
  const further = programs.find(({ name }) => name === program);
  /** Returns the item without the name of the program, unless it is that of another one. */
  function own(text: string): readonly string[] {
    const split = splitProgram({ programs }, text);
    return split.program === (program || MAIN_PROGRAM) ? [split.item] : [];
  }
  const targets = Object.entries(secrets).flatMap(([text, secret]) => own(text).map((each) => [each, secret] as const));
  const {
    volumes,
    sysctls: _sysctls,
    ...settings
  }: VmDraft = Object.fromEntries(programFieldNames.map((key) => [key, (further ?? draft)[key]]));
  return {
    ...settings,
    ...{ runsIn, borrowedVolumes: volumes, image: further?.image || draft.image, memoryBytes: draft.memoryBytes },
    environment: environment.flatMap(own),
    secrets: Object.fromEntries(targets),
    secretModes: secretModes.filter(
      (text) => !text.includes("=") || targets.some(([path]) => text.startsWith(`${path}=`)),
    ),
    files: files.flatMap((mount) => own(mount.path).map((path) => ({ ...mount, path }))),
    credentialMarks: credentialMarks.flatMap((mark) => {
      const [, variable] = /^environment\.(.*)/s.exec(mark.text) ?? [];
      return (variable === undefined ? [] : own(variable)).map((name) => ({ ...mark, text: `environment.${name}` }));
    }),
  };
}

/**
 * Resolves with the result of `use`, when the VM has given its volumes and its network back.
 * @param options override the settings of the service
 */
export async function withOneOff<T>(
  { context, name: stack }: OpenStack,
  { name, service, options }: { readonly name: string; readonly service: VmDraft; readonly options: VmDraft },
  use: (vm: string) => Promise<T>,
): Promise<T> {
  const { io, node } = context;
  io.interruptOnHangup();
  const labels = { ...options.labels, [RUN_LABEL]: stack };
  const spec = mergeVmDrafts(
    { ...options, ...OWN_SETTINGS, ...(service.runsIn && ENDS_AT_ONCE), labels },
    withoutServing(service),
  );
  await sendMounts(context, spec.files);
  const startMs = performance.now();
  const vm = requireVm(await node.client(VmService).createVm({ name, spec: vmSpecToMessage(spec) }));
  const ended = new AbortController();
  const renewals = succeeds(renew(context, vm, startMs, ended.signal));
  try {
    await waitForVm(context, startLimit(VM_TIMEOUT_MS), "running", vm);
    return await use(vm.id);
  } finally {
    ended.abort();
    await renewals;
    await afterInterrupt(context, (lasting) => remove(lasting, vm)).catch((error: unknown) =>
      context.printer.warn(`${name} was not deleted, and expires within two minutes: ${fromRpcError(error).message}`),
    );
  }
}

/** With these two labels, the VM would get the requests and the backups of its service. Others admit it to the networks. */
function withoutServing({ labels = {}, hostname: _hostname, protect: _protect, ...others }: VmDraft): VmDraft {
  const kept = Object.entries(labels).filter(([key]) => key !== SERVICE_LABEL && key !== DATA_LABEL);
  const withoutChecks = Object.entries(others).filter(([field]) => !/^(?:ready|live)[A-Z]/.test(field));
  // The services that share the VM keep their roots, because the command may be for one of them.
  const programs = others.programs?.map((program) => ({ ...program, ...WAITING, liveCommand: "" }));
  return { ...Object.fromEntries(withoutChecks), labels: Object.fromEntries(kept), programs };
}

async function renew({ node }: CommandContext, { id }: Vm, startMs: number, signal: AbortSignal): Promise<never> {
  for (;;) {
    await delay(RENEWAL_INTERVAL_MS, undefined, { signal });
    const lifetime = durationFromMs(Math.ceil(performance.now() - startMs) + LEASE_MS);
    // The lease has room for several failures in a row.
    await succeeds(node.client(VmService).updateVm({ vm: id, spec: { lifetime } }, { signal }));
  }
}

/** Deletes the VMs of commands that were killed, or still run. They would keep the network and the volumes of the stack. */
export async function removeOneOffs({ context, name }: OpenStack): Promise<void> {
  const { vms } = await context.node.client(VmService).listVms({ filter: { labels: { [RUN_LABEL]: name } } });
  for (const vm of vms) {
    await remove(context, vm);
    await context.printer.note(`VM ${vm.name} of \`compose run\` is deleted.`);
  }
}

async function remove(context: CommandContext, { id, spec }: Vm): Promise<void> {
  // A guest that is forced to stop would lose what it has not yet written to its volumes.
  const hasVolumes = (spec?.volumes.length ?? 0) > 0;
  const vm = requireVm(await context.node.client(VmService).deleteVm({ vm: id, force: !hasVolumes, purge: true }));
  await waitForVm(context, startLimit(VM_TIMEOUT_MS), "deleted", vm);
}

/** src/runtime/guest/plan-guest.ts puts these files into the root of each program. A zero byte follows each word. */
const [ENTRYPOINT_FILE, COMMAND_FILE] = ["/run/blixard/entrypoint", "/run/blixard/command"];
/** The runtime of 0.2.0 has a script instead, whose function calls `enter` with the words of the program. */
const PRINT_EARLIER_PROGRAM = String.raw`enter() { printf '%s\0' "$@"; }; . /.blixard/program; image_program "$@"`;

/** Returns the image's ENTRYPOINT, followed by the command, or else by its CMD. Only the guest knows those of a stored image. */
export async function withImageEntrypoint(
  { node }: CommandContext,
  { vm, program }: GuestPlace,
  command: readonly string[],
): Promise<readonly string[]> {
  async function read(...words: readonly string[]): Promise<readonly string[] | undefined> {
    const request = { vm, command: { arguments: [BUSYBOX, ...words], user: "0", program } };
    const { exit, stdout } = await node.client(GuestService).runCommand(request);
    return exit?.code === 0 ? Buffer.from(stdout).toString().split("\0").slice(0, -1) : undefined;
  }
  // The words of the command do not pass through the shell, so one word stands for them.
  const placeholder = command.slice(0, 1).map(() => "command");
  const ofImage =
    (await read("cat", ENTRYPOINT_FILE, ...(command.length === 0 ? [COMMAND_FILE] : []))) ??
    (await read("sh", "-c", PRINT_EARLIER_PROGRAM, "sh", ...placeholder))?.slice(
      0,
      command.length === 0 ? undefined : -1,
    );
  if (ofImage !== undefined && ofImage.length + command.length > 0) return [...ofImage, ...command];
  throw new BlixardError("IMAGE_INVALID", "the image has no ENTRYPOINT or CMD", {
    hint: "Write a command after the service.",
  });
}
