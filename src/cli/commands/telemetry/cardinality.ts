/** `blixard telemetry cardinality` */
import {
  GetCardinalityResponseSchema,
  TelemetryService,
  type GetCardinalityResponse,
  type MetricCardinality,
} from "#gen/api/blixard/v1/telemetry_pb.ts";
import { choiceOption, defineCommand, option } from "../../command.ts";
import { usageError } from "../../usage-error.ts";
import { nodeOptions } from "../../node-options.ts";
import { renderTable, type TableLayout } from "../../output/table.ts";
import { wholeNumber } from "../../values.ts";

const DEFAULT_VMS = 1_000;
const DEFAULT_ATTRIBUTE_VALUES = 10;
/** Share of a limit from which on there is a warning. */
const NEAR_LIMIT = 0.8;
const sortKeys = ["series", "samples", "share", "overflow", "forecast", "name"] as const;
type SortKey = (typeof sortKeys)[number];

export const telemetryCardinality = defineCommand({
  summary: "Shows the number of series per metric, with a forecast for more VMs.",
  description:
    "For each metric of the node, shows its series, its lines on the metrics page, its limit, and a forecast for more VMs or one more attribute. A metric that reaches its limit merges further series into one; raise the limit with cardinality_limit in [observability.metrics].",
  options: {
    vms: option("COUNT", `Number of additional VMs in the forecast (default: ${DEFAULT_VMS}).`, positiveNumber),
    attributeValues: option(
      "COUNT",
      `Number of values of an additional attribute in the forecast (default: ${DEFAULT_ATTRIBUTE_VALUES}).`,
      positiveNumber,
    ),
    sort: choiceOption(sortKeys, "Column to sort by (default: series)."),
    ...nodeOptions,
  },
  examples: {
    "Show the series of each metric, and a forecast for 1,000 more VMs": "blixard telemetry cardinality",
    "Check whether 5,000 more VMs stay within the limits": "blixard telemetry cardinality --vms 5000 --sort forecast",
    "List metrics that have reached their limit": `blixard telemetry cardinality -o json | jq -r '.metrics[] | select(.overflows) | .name'`,
  },
  readOnly: true,
  run: async ({ node, printer }, _arguments, options) => {
    const { vms = DEFAULT_VMS, attributeValues = DEFAULT_ATTRIBUTE_VALUES } = options;
    const request = { additionalVms: vms, additionalAttributeValues: attributeValues };
    const response = await node.client(TelemetryService).getCardinality(request);
    const figureOf = sortFigures[options.sort ?? "series"];
    response.metrics.sort((left, right) => figureOf(right) - figureOf(left) || (left.name < right.name ? -1 : 1));
    await printer.message(GetCardinalityResponseSchema, response, (layout) =>
      table(response, vms, attributeValues, layout),
    );
    await printer.warn(...warningsOf(response, vms));
  },
});

function positiveNumber(text: string): number {
  return wholeNumber(text) || usageError(`"${text}" is not a valid count`, "Use a whole number of at least 1.");
}

/** The largest figure comes first, and names decide between equal ones. */
const sortFigures: Readonly<Record<SortKey, (metric: MetricCardinality) => number>> = {
  series: ({ series }) => series,
  samples: ({ samples }) => samples,
  share: shareOf,
  overflow: ({ overflows }) => Number(overflows),
  forecast: ({ forecast }) => Number(forecast?.seriesWithAdditionalVms ?? 0n),
  name: () => 0,
};

function shareOf({ series, limit }: MetricCardinality): number {
  return limit === 0 ? 0 : series / limit;
}

function table(response: GetCardinalityResponse, vms: number, attributeValues: number, layout: TableLayout) {
  const { metrics, series, samples, forecast } = response;
  const rows = renderTable(metrics, layout, [
    { title: "METRIC", value: ({ name }) => name },
    { title: "SERIES", align: "right", value: (metric) => String(metric.series), style: colourOf },
    { title: "LIMIT", align: "right", value: ({ limit }) => String(limit) },
    { title: "SHARE", align: "right", value: (metric) => percent(shareOf(metric)), style: colourOf },
    { title: "SAMPLES", align: "right", value: (metric) => String(metric.samples) },
    { title: "OVERFLOW", align: "right", value: ({ overflows }) => (overflows === 0n ? "" : String(overflows)) },
    { title: "PER VM", value: ({ perVm }) => (perVm ? "yes" : "") },
    { title: `+${vms} VMS`, align: "right", value: afterVms },
    {
      title: `×${attributeValues} VALUES`,
      align: "right",
      value: (metric) => String(metric.forecast?.seriesWithAdditionalAttribute ?? ""),
    },
    { title: "VMS LEFT", align: "right", value: (metric) => String(metric.forecast?.vmsUntilLimit ?? "") },
  ]);
  return [
    ...rows,
    "",
    `${series} series, ${samples} samples on the page, of ${metrics.length} metrics with ${response.vms} ${response.vms === 1 ? "VM" : "VMs"}.`,
    ...(response.vms === 0
      ? ["No VM runs on this node, so the number of series per VM is not known yet."]
      : [`With ${vms} more VMs ${forecast?.seriesWithAdditionalVms ?? 0n} series.`]),
    `With one more attribute of ${attributeValues} values everywhere ${forecast?.seriesWithAdditionalAttribute ?? 0n} series.`,
    ...(forecast?.vmsUntilLimit === undefined
      ? []
      : [`${forecast.vmsUntilLimit} more VMs fit before a limit is reached.`]),
  ];
}

/** Empty if the number of VMs has no influence. */
function afterVms({ perVm, forecast }: MetricCardinality): string {
  return perVm ? String(forecast?.seriesWithAdditionalVms ?? "") : "";
}

function percent(share: number): string {
  return share > 0 && share < 0.01 ? "<1 %" : `${Math.round(share * 100)} %`;
}

function colourOf(metric: MetricCardinality) {
  if (metric.overflows > 0n) return "red";
  return shareOf(metric) > NEAR_LIMIT ? "yellow" : undefined;
}

function warningsOf({ metrics }: GetCardinalityResponse, vms: number): readonly string[] {
  return metrics.flatMap((metric) => {
    const { name, series, limit, overflows, perVm, forecast } = metric;
    if (overflows > 0n) return [`${name} has reached its limit of ${limit}: ${overflows} times one more was merged`];
    if (shareOf(metric) > NEAR_LIMIT) return [`${name} has ${series} of at most ${limit} series`];
    const then = forecast?.seriesWithAdditionalVms ?? 0n;
    return perVm && then > BigInt(limit)
      ? [`${name} would need ${then} series with ${vms} more VMs; its limit is ${limit}`]
      : [];
  });
}
