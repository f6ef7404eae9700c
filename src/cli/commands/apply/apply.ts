/**
 * `blixard apply` and `diff`. The node validates and writes. `apply` does what needs the user's machine, or takes long:
 *
 *   apply ─► check and import missing images and templates, apply again ─► restart, wait ─► apply again, to prune
 *
 * If a change waits for a node, such as for the detach of a volume, the command waits too, and applies again.
 * Each call compares the files with the cluster again, so a repeated command continues where an earlier one ended.
 */
import { create } from "@bufbuild/protobuf";
import {
  type ApplyHeader,
  type ApplyPlan,
  ApplyResponseSchema,
  ApplyService,
  DiffResponseSchema,
  type PlannedChange,
} from "#gen/api/blixard/v1/apply_pb.ts";
import { BlixardError } from "#base/errors.ts";
import { hasSameContent } from "#base/same-content.ts";
import { kindNamed } from "#kinds/all-kinds.ts";
import { callsOf } from "#kinds/object-calls.ts";
import { someNames } from "#view/counts.ts";
import { fromRpcError } from "#wire/rpc-error.ts";
import { defineCommand, flag } from "../../command.ts";
import type { CommandContext } from "../../context.ts";
import { printable } from "../../output/text.ts";
import { sendDeclaredMounts } from "../../vm/send-mounts.ts";
import { startLimit, type TimeLimit, VM_TIMEOUT_MS, waitFor, waitForAnswer, waitOptions } from "../../wait.ts";
import { awaitFirstChecks, awaitOtherMembers, awaitOtherServices } from "./await-checks.ts";
import { memoryLines } from "./memory-sum.ts";
import {
  changeLines,
  neededOptionLines,
  onePerObject,
  pendingLines,
  subjectOf,
  summaryLine,
  warningLines,
} from "./plan-view.ts";
import { awaitDeletions, awaitGroups, awaitJobs, rollOut } from "./roll-out.ts";
import { fileOptions, type FileRequest, messagesOf, readRequest, throwProblems } from "./send-files.ts";

const AGAIN = "Run the same command again: it does only what is left.";
const DIFF_INTERVAL_MS = 500;
const NAMED_WAITS = 3;

export const apply = defineCommand({
  summary: "Makes the cluster match a file.",
  description:
    "Everything is validated before anything is written. Missing images are imported, and so are those whose source has new content. A group starts a release by itself, but most changes of a single VM are pending until its next start. With --wait, the command waits until all VMs of the file are ready, all releases and jobs that run once have succeeded, and all data has its copies, and prunes only then. An object is deleted earlier only if another one needs what it has. If the command ends early, run it again: it does only what is left.",
  options: {
    ...waitOptions,
    restart: flag(
      "Restart running VMs with pending changes, one at a time. The first that does not serve goes back, and the command fails. A VM that must give something up may stop first.",
    ),
    replaceRootDisk: flag("Accept that the content of persistent root disks is lost, where VMs need new ones."),
    deleteDisks: flag(
      "Accept that --prune deletes volumes and VMs with persistent disks. Their data goes to the trash.",
    ),
    swapVolumes: flag("Accept that a VM gets another volume in place of one that it has."),
    ...fileOptions,
  },
  examples: {
    "Create or change what the file declares": "blixard apply -f shop.toml --wait",
    "Roll out a new image": "blixard apply -f shop.toml --restart --replace-root-disk",
    "Apply a folder, and delete what was removed from it": "blixard apply -f shop/ --prune",
  },
  run: async (context, _arguments, options) => {
    const { wait, timeout = VM_TIMEOUT_MS, replaceRootDisk, deleteDisks, swapVolumes } = options;
    const request = await readRequest(context, options);
    const restart = options.restart || request.impliesRestart === true;
    const header = {
      ...request.header,
      replaceRootDisk,
      deleteDisks,
      swapVolumes,
      restart,
      deferPruning: wait || restart,
    };
    await context.node.open();
    await compareSources(context, request, "apply");
    await sendDeclaredMounts(context, request.tables);
    const run = createRun(context, request, timeout);
    let plan = await run.apply({ ...header, onlyIfComplete: true });
    await context.printer.note(...memoryLines(request.tables, plan.changes));
    const unchanged = run.countUnchanged();
    const missing = plan.changes.filter(isMissingImage);
    if (missing.length > 0) {
      const { provide, takeBack } = await import("./provide-images.ts");
      await checkSources(context, request, plan);
      // This writes what they need, such as their project.
      await run.apply(header);
      for (const change of missing) {
        await provide(context, request, change, plan.appliedFrom).catch(async (error: unknown) => {
          await run.report(await takeBack(context, run.done));
          throw error;
        });
        await run.report([{ ...change, done: true }]);
      }
      plan = await run.apply(header);
      if (plan.changes.some(isMissingImage)) {
        throw new BlixardError("IMAGE_NOT_FOUND", "an image was deleted or replaced during the apply", { hint: AGAIN });
      }
    }
    const wasUnsettled = plan.unsettledVms.length > 0;
    if ((wait || restart) && wasUnsettled) {
      const steps = { wait, restart, timeoutMs: timeout, file: header.name };
      plan = { ...plan, unsettledVms: await rollOut(context, plan.unsettledVms, steps) };
    }
    if (wait || restart) await awaitGroups(context, plan.versions, options.timeout);
    if (wait) await awaitJobs(context, request, options.timeout);
    // A VM gets its second copy only when it runs.
    if (wait && (wasUnsettled || plan.missingCopies.length > 0)) await run.awaitCopies(header);
    const pruning = { ...header, deferPruning: false };
    if (header.deferPruning && isUnfinished(plan)) {
      const pruned = (wanted: string) =>
        plan.changes.filter(({ kind, action, done }) => kind === wanted && action === "delete" && !done);
      await awaitOtherMembers(context, pruned("vm"), [], timeout);
      await awaitOtherServices(context, pruned("service"), timeout);
      plan = await run.apply(pruning);
    }
    if (header.prune && (wait || isUnfinished(plan))) {
      // The objects that pruned VMs use can only be deleted when those VMs are gone.
      const hadMembers = plan.leavingMembers.length > 0;
      if (hadMembers) await run.awaitMembers(pruning);
      const hadVms = await awaitDeletions(context, plan.unsettledVms, timeout);
      if ((hadVms || hadMembers) && isUnfinished(plan)) plan = await run.apply(pruning);
    }
    if (wait && wasUnsettled) await awaitFirstChecks(context, run.done.filter(isNewOrChangedService));
    const left = plan.changes.filter(({ done }) => !done);
    const response = create(ApplyResponseSchema, { plan: { ...plan, unchanged, changes: [...run.done, ...left] } });
    await context.printer.message(ApplyResponseSchema, response, () => [
      summaryLine(run.done, unchanged, "done"),
      ...pendingLines(plan),
      ...left.map((change) =>
        printable(`${subjectOf(change)} is still in use. The next apply with --prune deletes it.`),
      ),
    ]);
    await context.printer.warn(...(await readWarnings(context, run.done)), ...plan.warnings.map(printable));
  },
});

async function compareSources(context: CommandContext, request: FileRequest, verb: "apply" | "diff"): Promise<void> {
  const { tables } = request;
  if (tables.some(({ declaration }) => declaration.content.case === "image"))
    await (await import("./pin-sources.ts")).pinSources(context, request);
  if (tables.some(({ format, values }) => format.kind === "volume" && values["source"] !== undefined))
    await (await import("./move-data-in.ts")).moveDataIn(context, request, verb);
}

async function checkSources(context: CommandContext, request: FileRequest, { changes }: ApplyPlan): Promise<void> {
  for (const change of changes.filter(isMissingImage)) {
    const { checkSource } = await import("./provide-images.ts");
    await checkSource(context, request, change);
  }
}

/** They are read at the end, because a service, for example, has no VMs yet when it is written. */
async function readWarnings({ node, signal }: CommandContext, changes: readonly PlannedChange[]): Promise<string[]> {
  const lines: string[] = [];
  for (const change of onePerObject(changes)) {
    const { action, name, project } = change;
    const kind = kindNamed(change.kind);
    if (action === "delete" || kind?.warnings === undefined) continue;
    // The apply has succeeded. Without an answer, the warnings of the plan have to do.
    const object = await callsOf(kind, node.client(kind.service))
      .get({ name, project }, {})
      .catch(() => undefined);
    signal.throwIfAborted();
    lines.push(...warningLines(change, object && kind.warnings(object)));
  }
  return lines;
}

function isMissingImage({ action, kind }: PlannedChange): boolean {
  return action !== "delete" && (kind === "image" || kind === "template");
}

function isNewOrChangedService({ action, kind }: PlannedChange): boolean {
  return action !== "delete" && kind === "service";
}

function isUnfinished({ changes }: ApplyPlan): boolean {
  return changes.some(({ done }) => !done);
}

/** A change can become possible while others still wait for the same node. */
function blockedIn({ waits, changes }: ApplyPlan) {
  return { waits, count: changes.filter(({ waitsFor }) => waitsFor !== "").length };
}

/** Prints each change when it is made, so that the user knows what was done before a failure. */
function createRun(context: CommandContext, request: FileRequest, timeoutMs: number) {
  const { node, printer } = context;
  const done: PlannedChange[] = [];
  /** Later calls also count what the earlier ones have changed. */
  let unchanged: number | undefined;

  async function report(changes: readonly PlannedChange[]): Promise<void> {
    done.push(...changes);
    if (printer.format === "table")
      await printer.lines(changes.flatMap((change) => changeLines(change, printer.style)));
  }

  async function applyOnce(header: ApplyHeader): Promise<ApplyPlan> {
    const client = node.client(ApplyService);
    const { plan } = await waitForAnswer(context, header.name, (call) =>
      client.apply(messagesOf(request, header), call),
    ).catch(explainLoss);
    if (plan === undefined) throw new BlixardError("INTERNAL", "the node's response has no plan");
    unchanged ??= plan.unchanged;
    await report(plan.changes.filter((change) => change.done));
    const isCertain = done.length === 0 && plan.changes.length === 0;
    throwProblems(request, plan, `Fix the problems above. ${isCertain ? "Nothing was changed." : AGAIN}`);
    return plan;
  }

  /** Repeats the diff, which takes no lock, until it leaves nothing to wait for. */
  async function awaitDiff(header: ApplyHeader, limit: TimeLimit, waitsOf: (plan: ApplyPlan) => readonly string[]) {
    await waitFor(context, limit, {
      name: header.name,
      goal: "applied",
      hint: AGAIN,
      intervalMs: DIFF_INTERVAL_MS,
      async *read(call) {
        yield await node.client(ApplyService).diff(messagesOf(request, header), call);
      },
      judge({ plan }) {
        const waits = plan === undefined ? [] : waitsOf(plan);
        const reason = `it waits for ${someNames(waits, NAMED_WAITS)}`;
        return waits.length === 0 ? undefined : { state: "waiting", detail: reason, reason, hint: AGAIN };
      },
    });
  }

  return {
    done,
    report,
    countUnchanged: () => unchanged ?? 0,
    awaitCopies: (header: ApplyHeader) => awaitDiff(header, startLimit(timeoutMs), (plan) => plan.missingCopies),
    awaitMembers: (header: ApplyHeader) =>
      awaitDiff(header, startLimit(timeoutMs), (plan) =>
        plan.leavingMembers.map((name) => `the deletion of VM ${name}`),
      ),
    /** Applies until no change waits for a node, or until an image is missing. */
    async apply(header: ApplyHeader): Promise<ApplyPlan> {
      const limit = startLimit(timeoutMs);
      for (;;) {
        const plan = await applyOnce(header);
        if (plan.waits.length === 0 || plan.changes.some(isMissingImage)) return plan;
        await awaitDiff(header, limit, (now) => (hasSameContent(blockedIn(now), blockedIn(plan)) ? now.waits : []));
      }
    },
  };
}

function explainLoss(error: unknown): never {
  const { code, fault, message, hint, cause } = fromRpcError(error);
  if (fault === "user") throw error;
  const next = [hint, "A part of the file may be applied.", AGAIN].filter(Boolean).join(" ");
  throw new BlixardError(code, message, { cause, hint: next });
}

const DIFFERENT = 1;

export const diff = defineCommand({
  summary: "Shows what an apply would change.",
  description:
    "The node compares the objects after their defaults. Each changed field says when it has an effect. It refuses what an apply would refuse, and never shows secrets. The exit code is 0 without a difference, 1 with one, and 2 or more after an error.",
  options: fileOptions,
  examples: {
    "Show what `blixard apply` would change": "blixard diff -f shop.toml",
    "For a folder, also show what --prune would delete": "blixard diff -f shop/ --prune",
  },
  readOnly: true,
  answersWithExitCode: true,
  run: async (context, _arguments, options) => {
    const { node, printer } = context;
    const request = await readRequest(context, options);
    await compareSources(context, request, "diff");
    // A diff loses no data. It shows what an apply would lose.
    const header = { ...request.header, replaceRootDisk: true, deleteDisks: true, swapVolumes: true, restart: true };
    const response = await node.client(ApplyService).diff(messagesOf(request, header));
    const { plan } = response;
    if (plan === undefined) throw new BlixardError("INTERNAL", "the node's response has no plan");
    throwProblems(request, plan, "Fix the problems above.");
    await checkSources(context, request, plan);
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
