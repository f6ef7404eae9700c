/** A backup policy backs up the VMs and volumes that it selects on a schedule, tests the backups, and deletes old ones. */
import {
  type BackupPolicy,
  BackupPolicySchema,
  BackupPolicyService,
  type BackupPolicySpec,
} from "#gen/api/blixard/v1/backup_policy_pb.ts";
import type { Backup } from "#gen/api/blixard/v1/backup_pb.ts";
import type { Retention } from "#model/backup/plan-retention.ts";
import { nextRunMs, parseSchedule, scheduleField, timeZoneField } from "#model/schedule.ts";
import { choiceField, flagField, integerField, termsField, textField } from "#model/vm/vm-field-kinds.ts";
import { minuteText, timeToMessage } from "#wire/common-codec.ts";
import { backupTargetKind } from "./backup-target.ts";
import { defineKind, type Kind, type KindView, type ObjectOf } from "../../kind.ts";
import { countFutureBackups, futureWarnings, lastResult, newest } from "./backup-records.ts";
import { backupJobsOf, lastTurnMs, subjectsOf } from "./policy-subjects.ts";

const KEEP_FIELDS = ["keepLast", "keepHourly", "keepDaily", "keepWeekly", "keepMonthly"] as const;
const CHECKS = ["none", "data", "boot"] as const;
const keep = { minimum: 0, maximum: 1000, default: 0, otherwise: "" };
const keepOne = (period: string, title: string) =>
  integerField({ ...keep, title, summary: `Keep the newest backup of each of the last N ${period} that have one` });

export const backupPolicyKind: Kind<BackupPolicy> = defineKind({
  name: "backup-policy",
  plural: "backup-policies",
  summary: "which VMs and volumes are backed up when, and for how long",
  example: ["nightly", "--select", "tier=db", "--target", "nas", "--schedule", "@daily", "--keep-daily", "7"],
  examples: {
    "Back up the databases at 03:00 UTC, test each backup, and keep those of seven days":
      "blixard backup policy create nightly --select tier=db --target offsite --schedule '0 3 * * *' --keep-daily 7 --verify boot",
  },
  schema: BackupPolicySchema,
  service: BackupPolicyService,
  fields: {
    select: termsField({
      title: "Selects",
      summary: "Label of its VMs, groups, jobs or volumes",
      otherwise: "all of the project",
    }),
    target: textField({
      title: "Target",
      summary: "Name of its backup target",
      placeholder: "NAME",
      maximumLength: 63,
      pattern: /^[a-z][a-z0-9-]*$/,
      expectation: "the name of a backup target",
    }),
    schedule: scheduleField,
    timeZone: { ...timeZoneField, summary: "Time zone of the schedule and of the days that are kept" },
    keepLast: integerField({
      ...keep,
      title: "Keeps last",
      summary: "Keep the last N backups of each VM. Without any such setting, all backups are kept",
    }),
    keepHourly: keepOne("hours", "Keeps hourly"),
    keepDaily: keepOne("days", "Keeps daily"),
    keepWeekly: keepOne("weeks", "Keeps weekly"),
    keepMonthly: keepOne("months", "Keeps monthly"),
    verify: choiceField({
      title: "Verify",
      summary: "After each backup, read all its data, or boot a copy of the VM in a sealed network",
      choices: CHECKS,
      default: "none",
    }),
    noScrub: flagField({
      title: "No scrub",
      summary: "Do not read a share of the target's data back each day, which checks all of it in four weeks",
      default: false,
    }),
    paused: flagField({ title: "Paused", summary: "Begin no backups and delete none", default: false }),
  },
  required: ["target", "schedule"],
  changeable: ["select", "target", "schedule", "timeZone", "verify", "noScrub", "paused", ...KEEP_FIELDS],
  normalize: (spec) => ({ ...spec, ...parseSchedule(spec) }),
  uses: ({ target }) => [{ kind: backupTargetKind.name, name: target, field: "spec.target" }],
  assign({ metadata, spec, assigned }, view) {
    const resumes = !spec.paused && view.objectById(backupPolicyKind, metadata.id)?.spec.paused === true;
    return { resumeTime: resumes ? metadata.updated?.time : assigned?.resumeTime };
  },
  weakensBackups(before, after) {
    if (after.paused && !before.paused) return "paused";
    if (after.noScrub && !before.noScrub) return "noScrub";
    if (after.select.some((term) => !before.select.includes(term))) return "select";
    if (after.target !== before.target) return "target";
    // A faster schedule pushes older backups out of `keepLast`, and another zone changes which ones are of the same day.
    const timing = (["schedule", "timeZone"] as const).find((name) => before[name] !== after[name]);
    if (timing !== undefined) return timing;
    const strengthOf = ({ verify }: BackupPolicySpec): number => CHECKS.findIndex((each) => each === verify);
    if (strengthOf(after) < strengthOf(before)) return "verify";
    const keepsAll = (spec: BackupPolicySpec): boolean => KEEP_FIELDS.every((name) => spec[name] === 0);
    if (keepsAll(after)) return undefined;
    return KEEP_FIELDS.find((name) => (keepsAll(before) ? after[name] > 0 : after[name] < before[name]));
  },
  status(policy, view, nowMs) {
    const subjects = subjectsOf(view, policy);
    const volumeCount = subjects.filter(({ kind }) => kind === "volume").length;
    const jobs = subjects.map((subject) => backupJobsOf(view, policy, subject));
    const sinceMs = subjects.reduce((least, each) => Math.min(least, lastTurnMs(view, policy, each, nowMs)), Infinity);
    const dueMs = Number.isFinite(sinceMs) ? nextRunMs(policy.spec, sinceMs) : nowMs;
    const nextMs = subjects.length === 0 || policy.spec.paused ? Infinity : dueMs;
    const { own, earlier } = backupsOfPolicy(view, policy);
    return {
      selectedCount: subjects.length - volumeCount,
      volumeCount,
      failedCount: jobs.filter((ofSubject) => lastResult(ofSubject)?.failure !== undefined).length,
      lastRunTime: newest(jobs.flat())?.created?.time,
      nextRunTime: nextMs === Infinity ? undefined : timeToMessage(nextMs),
      earlierBackupCount: earlier.length,
      futureBackupCount: countFutureBackups(own, nowMs),
    };
  },
  columns: [
    { title: "Selects", text: ({ spec }) => spec.select.join(",") || "all VMs" },
    { title: "Target", text: ({ spec }) => spec.target },
    { title: "Schedule", text: ({ spec }) => spec.schedule },
    { title: "VMs", text: ({ status }) => String(status?.selectedCount ?? 0) },
    { title: "Failed", text: ({ status }) => String(status?.failedCount ?? 0) },
    { title: "Next run", text: ({ spec, status }) => (spec.paused ? "paused" : minuteText(status?.nextRunTime)) },
  ],
  details: ({ status }) => [
    ["Last run", minuteText(status?.lastRunTime)],
    ["Single volumes", String(status?.volumeCount || "")],
  ],
  warnings: ({ metadata: { name }, spec, status }) => [
    ...(spec.paused ? [`It makes no backups until you resume it: \`blixard backup policy resume ${name}\`.`] : []),
    ...futureWarnings(status?.futureBackupCount),
    ...(status?.selectedCount === 0 && !status.volumeCount && spec.select.length > 0
      ? [`No VM matches ${spec.select.join(",")} now.`]
      : []),
    ...(status?.failedCount
      ? ["The last backup of a VM or a volume has failed. `blixard backup job list` says why."]
      : []),
    ...(status?.earlierBackupCount
      ? [
          `An earlier policy with this name has left backups (${status.earlierBackupCount}). They stay until you delete them: \`blixard backup delete ID\`.`,
        ]
      : []),
  ],
  isFailing: ({ status }) =>
    status !== undefined && status.failedCount > 0 && status.failedCount === status.selectedCount + status.volumeCount,
});

export function retentionOf(spec: BackupPolicySpec): Retention {
  const { keepLast: last, keepHourly: hourly, keepDaily: daily, keepWeekly: weekly, keepMonthly: monthly } = spec;
  return { last, hourly, daily, weekly, monthly };
}

/** An earlier policy with the same name had other rules. */
export function backupsOfPolicy(view: KindView, { metadata, spec }: ObjectOf<BackupPolicy>) {
  const targetId = view.object(backupTargetKind, metadata.project, spec.target)?.metadata.id ?? "";
  const all: Iterable<Backup> = view.backups.inTargets.get(targetId)?.values() ?? [];
  const { own = [], earlier = [] } = Object.groupBy(
    Iterator.from(all).filter(({ foreign, policy }) => !foreign && policy === metadata.name),
    ({ policyId }) => (policyId === metadata.id ? "own" : "earlier"),
  );
  return { own, earlier };
}
