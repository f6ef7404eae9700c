/**
 * `blixard apply`, `prune` and `diff`. The cluster carries an apply out. The command does only what needs the user's machine:
 *
 *   send the files ─► watch
 *      └─ images are missing ─► stage them ─► send the files with their digests ─► watch
 *
 * A staged version has no effect until the apply gives it its name. So the command has nothing to undo when it fails.
 */
import {
  type ApplyHeader,
  type ApplyResponse,
  ApplyService,
  DiffResponseSchema,
} from "#gen/api/blixard/v1/apply_pb.ts";
import { BlixardError } from "#base/errors.ts";
import { fromRpcError } from "#wire/rpc-error.ts";
import { defineCommand, flag } from "../../command.ts";
import type { CommandContext } from "../../context.ts";
import { printable } from "../../output/text.ts";
import { sendDeclaredMounts } from "../../vm/send-mounts.ts";
import { waitForAnswer, waitOptions } from "../../wait.ts";
import { consentOf, consentOptions, deletionOptions } from "./consent-options.ts";
import { followApply, type Following } from "./follow-apply.ts";
import { memoryLines } from "./memory-sum.ts";
import {
  changeLines,
  isMissingImage,
  neededOptionLines,
  pendingLines,
  summaryLine,
  warningLines,
} from "./plan-view.ts";
import { fileOptions, type FileRequest, messagesOf, readRequest, throwProblems } from "./send-files.ts";

const AGAIN = "Run the same command again: it does only what is left.";

/** A diff loses no data. It shows what an apply would lose. */
const ACCEPTS_ALL = { replaceRootDisk: true, deleteDisks: true, swapVolumes: true, restart: true };

export const apply = defineCommand({
  summary: "Makes the cluster match a file.",
  description:
    "Everything is validated first, and missing or changed images are imported. Then the cluster carries the apply out, also if the command ends: it starts each VM, group and job in its order, rolls all back if one fails, and prunes last. Most changes of a single VM are pending until its next start. With --wait, the command ends when the apply has, and fails with its reason.",
  options: {
    ...waitOptions,
    restart: flag(
      "Restart VMs with pending changes, also completed ones, one at a time, and wait. Compose files always do. A VM stops first if another object needs its port, address or room.",
    ),
    replaceRootDisk: flag("Accept that the content of persistent root disks is lost, where VMs need new ones."),
    ...consentOptions,
    keepFailed: flag("If something fails, skip the rollback, so that you can look for the cause."),
    ...fileOptions,
  },
  examples: {
    "Create or change what the file declares": "blixard apply -f shop.toml --wait",
    "Roll out a new image": "blixard apply -f shop.toml --restart --replace-root-disk",
    "Apply a folder, and delete what was removed from it": "blixard apply -f shop/ --prune",
  },
  async run(context, _arguments, options) {
    await applyFiles(context, await readRequest(context, options), options);
  },
});

export type ApplyOptions = Following &
  Parameters<typeof consentOf>[0] &
  Partial<Pick<ApplyHeader, "replaceRootDisk" | "keepFailed">>;

/**
 * Resolves with the request, to which its sources have added what only they can say.
 * @throws BlixardError with the problems of the files, or with the reason why the apply has failed
 */
export async function applyFiles(
  context: CommandContext,
  given: FileRequest,
  options: ApplyOptions,
): Promise<FileRequest> {
  const { replaceRootDisk = false, keepFailed = false } = options;
  const restart = options.restart === true || given.impliesRestart === true;
  const header = {
    ...given.header,
    ...consentOf(options),
    replaceRootDisk,
    restart,
    keepFailed,
    stagesImages: true,
  };
  const request = await readSources(context, given, "apply");
  await sendDeclaredMounts(context, request.tables);
  const first = await send(context, request, header);
  await context.printer.note(...memoryLines(request.tables, first.plan.changes));
  if (!lacksImages(first)) {
    await followApply(context, first, options);
    return request;
  }
  const { provideMissing } = await import("./provide-images.ts");
  const { tables, done } = await provideMissing(context, request, first.plan);
  const response = await send(context, { ...request, tables }, header);
  if (lacksImages(response))
    throw new BlixardError("IMAGE_NOT_FOUND", "an image was deleted or replaced during the apply", { hint: AGAIN });
  await followApply(
    context,
    { ...response, plan: { ...response.plan, unchanged: first.plan.unchanged } },
    options,
    done,
  );
  return request;
}

function lacksImages({ apply: begun, plan }: ApplyResponse): boolean {
  return begun === undefined && plan?.changes.some(isMissingImage) === true;
}

export const prune = defineCommand({
  summary: "Deletes everything that a file has created.",
  description:
    "That includes its projects, unless they have other objects. What you created by hand stays, and so do volumes with data, unless you accept their deletion. The command waits until all is gone.",
  options: { timeout: waitOptions.timeout, ...deletionOptions, ...withoutPrune(fileOptions) },
  examples: { "Delete a service with its data": "blixard prune -f shop.toml --delete-disks" },
  run: async (context, _arguments, options) => {
    const request = await readRequest(context, { ...options, prune: true });
    const { deleteData, deleteDisks } = options;
    await pruneAll(context, { ...request, header: { ...request.header, deleteData, deleteDisks } }, options.timeout);
  },
});

/** Deletes what the stack of the request has, as far as its header allows, and waits for that. */
export async function pruneAll(context: CommandContext, request: FileRequest, timeout?: number): Promise<void> {
  await followApply(context, await send(context, request, { ...request.header, pruneAll: true }), {
    timeout,
    wait: true,
  });
}

function withoutPrune({ prune: _prune, ...others }: typeof fileOptions) {
  return others;
}

/** Sending the same request again joins the apply, so it does no harm. */
async function send(context: CommandContext, request: FileRequest, header: ApplyHeader) {
  const client = context.node.client(ApplyService);
  const response = await waitForAnswer(context, header.name, (call) =>
    client.apply(messagesOf(request, header), call),
  ).catch(explainLoss);
  const { plan } = response;
  if (plan === undefined) throw new BlixardError("INTERNAL", "the node's response has no plan");
  throwProblems(request, plan, `Fix the problems above. ${plan.changes.length === 0 ? "Nothing was changed." : AGAIN}`);
  return { ...response, plan } satisfies ApplyResponse;
}

/** Returns the request with all that only its sources can say. */
async function readSources(context: CommandContext, given: FileRequest, verb: "apply" | "diff"): Promise<FileRequest> {
  if (given.tables.some(({ declaration }) => declaration.content.case === "image"))
    await (await import("./pin-sources.ts")).pinSources(context, given);
  const request =
    given.withImageVolumes === undefined
      ? given
      : await (await import("./image-volumes.ts")).addImageVolumes(context, given, verb);
  if (request.tables.some(({ format, values }) => format.kind === "volume" && values["source"] !== undefined))
    await (await import("./move-data-in.ts")).moveDataIn(context, request, verb);
  return request;
}

function explainLoss(error: unknown): never {
  const { code, fault, message, hint, cause } = fromRpcError(error);
  if (fault === "user") throw error;
  const next = [hint, "The cluster may have accepted the apply.", AGAIN].filter(Boolean).join(" ");
  throw new BlixardError(code, message, { cause, hint: next });
}

/** Changes nothing. @throws BlixardError with the problems of the files */
export async function planFiles(context: CommandContext, given: FileRequest) {
  const request = await readSources(context, given, "diff");
  const header = { ...request.header, ...ACCEPTS_ALL };
  const response = await context.node.client(ApplyService).diff(messagesOf(request, header));
  const { plan } = response;
  if (plan === undefined) throw new BlixardError("INTERNAL", "the node's response has no plan");
  throwProblems(request, plan, "Fix the problems above.");
  if (plan.changes.some(isMissingImage))
    await (await import("./provide-images.ts")).checkSources(context, request, plan);
  return { request, response, plan };
}

const DIFFERENT = 1;

export const diff = defineCommand({
  summary: "Shows what an apply would change.",
  description:
    "The node compares the file with what runs, after defaults. Each changed field says when it has an effect. It refuses what an apply would refuse, and never shows secrets. The exit code is 0 without a difference, 1 with one, and 2 or more after an error.",
  options: fileOptions,
  examples: {
    "Show what `blixard apply` would change": "blixard diff -f shop.toml",
    "For a folder, also show what --prune would delete": "blixard diff -f shop/ --prune",
  },
  readOnly: true,
  answersWithExitCode: true,
  run: async (context, _arguments, options) => {
    const { printer } = context;
    const { request, response, plan } = await planFiles(
      context,
      await readRequest(context, { ...options, repeatsNotes: true }),
    );
    await printer.message(DiffResponseSchema, response, () => [
      ...plan.changes.flatMap((change) => changeLines(change, printer.style)),
      summaryLine(plan.changes, plan.unchanged, "planned"),
      ...pendingLines(plan),
      ...neededOptionLines(plan),
    ]);
    await printer.note(...memoryLines(request.tables, plan.changes));
    await printer.warn(...plan.changes.flatMap((change) => warningLines(change)), ...plan.warnings.map(printable));
    return plan.changes.length === 0 ? undefined : DIFFERENT;
  },
});
