/** Service levels and alerts, as recorded by the rules in `deploy/prometheus/rules`. */
import type { Row } from "./dashboard.ts";
import { dashboardLink, uids } from "./links.ts";
import { type PanelOptions, stat, table, timeSeries } from "./panels.ts";

const rulesLoaded: PanelOptions["emptyUntil"] & object = [
  "Prometheus has the rules of `deploy/prometheus/rules` and enough data",
  "no recording rules, or nothing to measure",
];
const recorded = (name: string): string => `blixard:slo_${name}{job=~"$job"}`;
const lowest = (expr: string): string => `min by (slo) (${expr})`;
const highest = (expr: string): string => `max by (slo) (${expr})`;

export function objectives(): Row {
  return {
    question: "Are the objectives met?",
    panels: [
      stat({
        title: "Error budget left",
        description:
          "Remaining 30-day error budget by objective: VMs that should run are running (vm_availability), VMs are ready within 30 s (vm_start_latency), API calls do not fail because of the server (api_availability). Below 0, the objective is missed.",
        unit: "percentunit",
        decimals: 1,
        width: 6,
        height: 8,
        base: "red",
        steps: [
          [0, "orange"],
          [0.25, "green"],
        ],
        queries: [{ expr: lowest(recorded("budget:ratio")), legend: "{{slo}}" }],
        emptyUntil: rulesLoaded,
      }),
      timeSeries({
        title: "Success rate",
        description:
          "Share of good VM seconds, VM starts and API calls over five minutes. The objectives are 99.9 %, 99 % and 99.9 %.",
        unit: "percentunit",
        max: 1,
        width: 6,
        queries: [
          { expr: lowest(`1 - ${recorded("bad:rate5m")} / (${recorded("total:rate5m")} > 0)`), legend: "{{slo}}" },
        ],
        emptyUntil: rulesLoaded,
      }),
      timeSeries({
        title: "Burn rate",
        description:
          "Over one hour. At 1, the error budget lasts exactly 30 days; at 14.4, only two days, and an alert fires. On a quiet cluster, short peaks are single failures.",
        width: 6,
        steps: [
          [1, "orange"],
          [14.4, "red"],
        ],
        queries: [{ expr: highest(recorded("burn:rate1h")), legend: "{{slo}}" }],
        links: [dashboardLink("Calls", uids.rpc)],
        emptyUntil: rulesLoaded,
      }),
      table({
        title: "Alerts firing",
        description: "Each alert has a runbook in `docs/how-to/alerts.md`.",
        width: 6,
        height: 8,
        labels: { alertname: "Alert", severity: "Severity", job: "Cluster" },
        sortBy: "Alert",
        columns: [
          {
            title: "Firing",
            expr: 'count by (alertname, severity, job) (ALERTS{alertstate="firing", alertname=~"Blixard.+"})',
          },
        ],
        emptyUntil: ["an alert fires", "none fires"],
      }),
    ],
  };
}
