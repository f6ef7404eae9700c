/** The row about backups in the dashboard of the fleet. */
import { backupAge, backupFailed, backupJobDuration, backupOverdue } from "../../src/gen/telemetry/metrics.ts";
import type { Row } from "./dashboard.ts";
import { timeSeries } from "./panels.ts";
import { legend, max, quantile, select, topk } from "./promql.ts";

const VM = ["blixard.project.name", "blixard.vm.name"] as const;
const KIND = ["blixard.backup.job.kind"] as const;
const untilBackup = ["a VM was backed up", "no backups yet"] as const;

export function backups(): Row {
  const [toTarget, byPolicy] = [[...VM, "blixard.backup.target"] as const, [...VM, "blixard.backup.policy"] as const];
  return {
    question: "Is the data backed up?",
    panels: [
      timeSeries({
        title: "Backups, oldest",
        description:
          "Age of the newest backup, for the ten VMs with the oldest. What they have written since is not protected.",
        unit: "s",
        width: 6,
        queries: [{ expr: topk(10, max(toTarget, select(backupAge))), legend: legend(...toTarget) }],
        emptyUntil: untilBackup,
      }),
      timeSeries({
        title: "Backups, overdue",
        description: "Time since a policy should have made a backup that does not exist yet.",
        unit: "s",
        width: 6,
        steps: [[6 * 3600, "red"]],
        queries: [{ expr: topk(10, max(byPolicy, select(backupOverdue))), legend: legend(...byPolicy) }],
        emptyUntil: ["a policy selects a VM", "no policy yet"],
      }),
      timeSeries({
        title: "Backups, failed jobs",
        description: "The last job of this kind has failed. `blixard backup job list` says why.",
        width: 6,
        queries: [{ expr: `${max([...VM, ...KIND], select(backupFailed))} > 0`, legend: legend(...VM, ...KIND) }],
        emptyUntil: ["a job has failed", "none has failed"],
      }),
      timeSeries({
        title: "Backups, duration of jobs, 95th percentile",
        description: "A `test` takes about as long as a restore would. Points link to traces.",
        unit: "s",
        width: 6,
        queries: [{ expr: quantile(0.95, backupJobDuration, KIND), legend: legend(...KIND), exemplars: true }],
        emptyUntil: untilBackup,
      }),
    ],
  };
}
