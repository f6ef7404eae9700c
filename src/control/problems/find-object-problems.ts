/** Finds the problems of an object of any kind. Pure. */
import type { Certificate } from "#gen/api/blixard/v1/certificate_pb.ts";
import type { Job } from "#gen/api/blixard/v1/job_pb.ts";
import type { Network } from "#gen/api/blixard/v1/network_pb.ts";
import type { Rule } from "#gen/api/blixard/v1/rule_pb.ts";
import type { Volume } from "#gen/api/blixard/v1/volume_pb.ts";
import { backupPolicyKind } from "#kinds/declared/backup/backup-policy.ts";
import { backupTargetKind } from "#kinds/declared/backup/backup-target.ts";
import { certificateKind } from "#kinds/declared/certificate/certificate.ts";
import { groupKind } from "#kinds/declared/group/group.ts";
import { jobKind } from "#kinds/declared/job/job.ts";
import { activeRunOf, failedRunOf, vmOfRun } from "#kinds/declared/job/runs.ts";
import { NOT_ENCRYPTED, networkKind } from "#kinds/declared/network/network.ts";
import { routeKind } from "#kinds/declared/network/route.ts";
import { ruleKind, ruleOf } from "#kinds/declared/network/rule.ts";
import { serviceKind } from "#kinds/declared/network/service.ts";
import { dataOf, incomingFilesOf, userOf, volumeKind } from "#kinds/declared/volume.ts";
import type { Kind, KindMessage, ObjectOf } from "#kinds/kind.ts";
import { withStatus } from "#kinds/plan-object.ts";
import { selects } from "#model/network/plan-connection.ts";
import type { Vm } from "#model/vm/vm.ts";
import { timeFromMessage } from "#wire/common-codec.ts";
import { isOfRunningApply } from "../apply/run/authorship.ts";
import { isUnplaced } from "./absence.ts";
import { findPolicyProblems, findTargetProblems } from "./find-backup-problems.ts";
import { findGroupProblems } from "./find-group-problems.ts";
import { findRouteProblems, findServiceProblems } from "./find-service-problems.ts";
import { describeMissingCopy, diskNodesOf, identityOfVm, sharedCauseOf } from "./find-vm-problems.ts";
import { type Finding, grace, type Identity, type Survey } from "./finding.ts";
import { about, findWarnings, ownersIn } from "./object-findings.ts";

type Finder<T extends KindMessage = KindMessage> = (survey: Survey, object: ObjectOf<T>) => readonly Finding[];

function finder<T extends KindMessage>({ name }: Kind<T>, find: Finder<T>): readonly [string, Finder] {
  return [name, find as Finder];
}

/** The problems of other kinds are their warnings. */
const finders = new Map([
  finder(groupKind, findGroupProblems),
  finder(serviceKind, findServiceProblems),
  finder(routeKind, findRouteProblems),
  finder(ruleKind, findRuleProblems),
  finder(jobKind, findJobProblems),
  finder(volumeKind, findVolumeProblems),
  finder(certificateKind, findCertificateProblems),
  finder(networkKind, findNetworkProblems),
  finder(backupPolicyKind, findPolicyProblems),
  finder(backupTargetKind, findTargetProblems),
]);

export function findObjectProblems(survey: Survey, kind: Kind, stored: ObjectOf): readonly Finding[] {
  const object = withStatus(survey.view, kind, stored, survey.nowMs);
  return finders.get(kind.name)?.(survey, object) ?? findWarnings(kind, object);
}

function findJobProblems(survey: Survey, job: ObjectOf<Job>): readonly Finding[] {
  const run = failedRunOf(job);
  const findings = findWarnings(jobKind, job);
  if (run === undefined) return [...findings, ...findUnplacedRun(survey, job)];
  const { project, name } = job.metadata;
  return findings.map((finding) => ({
    ...finding,
    kind: "job_failed",
    title: `Job ${name} has failed`,
    advice: `Correct the cause. \`blixard job run ${name}\` runs it again.`,
    traceId: run.requested?.trace?.traceId,
    sinceMs: run.endTime && timeFromMessage(run.endTime),
    causes: run.release && [
      {
        kind: "release_failed",
        project,
        subject: { kind: "group", name: run.release.group },
        attempt: run.release.version,
      },
    ],
    evidence: run.startTime && { logSource: `job/${name}`, logVersion: run.number },
  }));
}

/** A run may wait until others have made room. It would fail only at its time limit, which can be hours away. */
function findUnplacedRun({ view }: Survey, job: ObjectOf<Job>): readonly Finding[] {
  const run = activeRunOf(job);
  const vm = run && vmOfRun(run, view.vmsOwnedBy(job.metadata.id));
  // A release judges its own run.
  if (vm === undefined || !isUnplaced(vm) || run?.release !== undefined) return [];
  return [
    {
      ...about(jobKind, job, "down"),
      severity: "failure",
      title: `Job ${job.metadata.name} waits for a node`,
      reason: vm.status.message,
      response: "The cluster starts the run as soon as a node is suitable, until its time limit.",
      advice: `Ask for less, delete a VM, or add a node. \`blixard explain vm ${vm.intent.name}\` shows what each node lacks.`,
      graceMs: grace.inProgressMs,
      sharedCause: sharedCauseOf(vm),
    },
  ];
}

function findVolumeProblems(survey: Survey, volume: ObjectOf<Volume>): readonly Finding[] {
  const vm = userOf(survey.view, volume)?.vm;
  const data = dataOf(volume);
  const nodeIds = [...data.diskSets.map(({ nodeId }) => nodeId), ...(vm === undefined ? [] : diskNodesOf(vm))];
  const isCopying = incomingFilesOf(data).length > 0 || vm?.placement?.diskCopy?.state === "copying";
  // The copy is made when the VM runs. A VM that does not get there is a problem of its own.
  const awaitsVm = vm?.intent.desiredState === "running" && !["running", "lost"].includes(vm.status.state);
  return findWarnings(volumeKind, volume).flatMap((finding): Finding | [] => {
    const hasAllCopies = volume.status?.hasAllCopies === true;
    if (finding.severity === "failure") return hasAllCopies ? finding : { ...finding, nodeIds };
    // Its data is on the way to its VM.
    if (hasAllCopies) return { ...finding, graceMs: grace.inProgressMs };
    const title = `Volume ${volume.metadata.name} has no second copy`;
    const missing = { ...finding, ...describeMissingCopy(survey, nodeIds, isCopying), title };
    return awaitsVm && !survey.isOpen(missing) ? [] : { ...missing, causes: vm && causesOfMissingCopy(vm) };
  });
}

/** These problems of a VM say why its volumes lack their copy. */
function causesOfMissingCopy(vm: Vm): readonly Identity[] {
  const hasFailedDrive = vm.placement?.diskCopy?.failedDrive !== undefined;
  return [identityOfVm(vm, hasFailedDrive ? "copy_missing" : "copies_differ")];
}

/** A group that is scaled to zero, and a job between its runs, have no VM that the rule could match. */
function findRuleProblems({ view }: Survey, rule: ObjectOf<Rule>): readonly Finding[] {
  const findings = findWarnings(ruleKind, rule);
  if (findings.length === 0 || isOfRunningApply(view, rule.metadata.updated ?? rule.metadata.created)) return [];
  const { from, to } = ruleOf(rule);
  const owners = [...ownersIn(view, groupKind, rule), ...ownersIn(view, jobKind, rule)];
  const isMatched = (selector: typeof from, count = 0): boolean =>
    count > 0 ||
    selector === "outside" ||
    selector.length === 0 ||
    owners.some(({ labels }) => selects(selector, labels));
  return isMatched(from, rule.status?.sourceCount) && isMatched(to, rule.status?.targetCount) ? [] : findings;
}

function findCertificateProblems(_survey: Survey, certificate: ObjectOf<Certificate>): readonly Finding[] {
  const { metadata, spec, assigned, status } = certificate;
  const isOrdered = spec.chain === "";
  return findWarnings(certificateKind, certificate).map((finding) => {
    const response = isOrdered ? "The cluster keeps ordering one." : undefined;
    const advice = isOrdered
      ? `\`blixard explain certificate ${metadata.name}\` shows why no order succeeds.`
      : "Get a new certificate from its issuer.";
    if (status?.state !== "expiring" && status?.state !== "expired")
      return { ...finding, response, advice, graceMs: assigned?.order?.problem ? grace.usualMs : grace.inProgressMs };
    const title = `Certificate ${metadata.name} ${status.state === "expired" ? "has expired" : "expires soon"}`;
    return { ...finding, kind: "certificate_expiring", title, response, advice };
  });
}

/** Only its user's own word makes a network plain, and that cannot be changed. */
function findNetworkProblems(_survey: Survey, network: ObjectOf<Network>): readonly Finding[] {
  const warnings = networkKind.warnings?.(network).filter((text) => !text.startsWith(NOT_ENCRYPTED));
  return findWarnings(networkKind, network, warnings);
}
