/** Finds the VMs and groups whose guests run an older kernel or runtime than their nodes have. Pure. */
import { groupKind } from "#kinds/declared/group/group.ts";
import { findOlderKernel } from "#store/cache/older-kernels.ts";
import type { Vm } from "#model/vm/vm.ts";
import { objectPath, vmPath } from "#view/paths.ts";
import { type Finding, grace, sentences, type Survey } from "./finding.ts";
import { runtimeText } from "#view/kernel-texts.ts";

const SHARED_CAUSE = {
  key: "older_kernel",
  predicates: ["has an older kernel or runtime than its node", "have an older kernel or runtime than their nodes"],
} as const;

/** The members of a group give findings about the group. `distinctSubjects` keeps one of them. */
export function findOlderKernelOf({ view }: Survey, vm: Vm): readonly Finding[] {
  const older = findOlderKernel(view, vm);
  if (older === undefined) return [];
  const { project, name, owner } = vm.intent;
  const { nodeId, machine } = vm.status;
  const { part, offered, obstacle } = older;
  const booted = machine?.runtime;
  const has = { kernel: offered.kernel, runtime: runtimeText(offered) };
  const comparison =
    booted === undefined
      ? `${name} has booted the kernel and the runtime that an earlier release put into its image. ${nodeId} has kernel ${has.kernel}`
      : `${name} has booted ${part} ${part === "kernel" ? booted.kernel : runtimeText(booted)}. ${nodeId} has ${has[part]}`;
  const finding: Finding = {
    kind: "older_kernel",
    project,
    subject: owner === undefined ? { kind: "vm", name } : { kind: owner.kind, name: owner.name },
    severity: "warning",
    title: `${owner === undefined ? `VM ${name}` : `Group ${owner.name}`} has an older ${part} than its node`,
    reason: sentences(
      comparison,
      "A guest gets security fixes only at a boot",
      obstacle && `It cannot be renewed now: ${obstacle}`,
    ),
    advice:
      "Run `blixard vm renew-kernel` at a time that suits you. It replaces the members of groups one by one, and restarts single VMs.",
    path: owner === undefined ? vmPath(name) : objectPath(groupKind, owner.name),
    sharedCause: SHARED_CAUSE,
    graceMs: grace.usualMs,
  };
  return [finding];
}

/** The same member stands for its group in every pass, so the stored problem does not change. */
export function distinctSubjects(findings: readonly Finding[]): readonly Finding[] {
  const groups = Map.groupBy(findings, ({ project, subject }) => `${project}/${subject.kind}/${subject.name}`);
  return Array.from(groups.values(), (same) =>
    same.reduce((first, each) => (each.reason < first.reason ? each : first)),
  );
}
