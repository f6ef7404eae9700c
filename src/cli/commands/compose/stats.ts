/** `blixard compose stats` */
import { UsageService, type VmUsage } from "#gen/api/blixard/v1/usage_pb.ts";
import { bytesText, rateText } from "#view/usage-texts.ts";
import { flag } from "../../command.ts";
import { showTop } from "../top.ts";
import { formatOption, renderRows } from "./format.ts";
import { openStack, readServices } from "./open-stack.ts";
import { accepted, defineComposeCommand, refused, servicesArgument } from "./options.ts";
import { isActive, type Replica, replicasOf } from "./replicas.ts";

const FIELDS = ["ID", "Name", "Container", "Service", "CPUPerc", "MemUsage", "MemPerc", "NetIO", "BlockIO"];
const TABLE = "{{.Name}}\t{{.Service}}\t{{.CPUPerc}}\t{{.MemUsage}}\t{{.MemPerc}}\t{{.NetIO}}\t{{.BlockIO}}";
/** The API lists no more. */
const MAXIMUM_VMS = 1_000;
/** Docker prints this for a figure that it lacks. */
const UNKNOWN = "--";

export const composeStats = defineComposeCommand({
  summary: "Shows what the services use.",
  description:
    "The figures are averages over the last 10 seconds, so network and disks have rates, and not totals. Services that share a VM have one row.",
  arguments: { service: servicesArgument },
  options: {
    noStream: flag("Print the figures once, and not every 10 seconds."),
    all: flag("Also list what is stopped.", { short: "a" }),
    format: formatOption(FIELDS),
    noTrunc: accepted(flag("Names are never cut.")),
    aggregate: refused("the figures are not added up", "Use --format json and jq."),
    allProjects: refused("the command shows one stack", "Use `blixard vm top`."),
  },
  examples: { "See the figures once": "blixard compose stats --no-stream" },
  readOnly: true,
  async run(given, { service: names }, options) {
    await using stack = await openStack(given, options, names);
    const { context } = stack;
    const { node, printer } = context;
    await showTop(context, !options.noStream, async () => {
      const replicas = (await readServices(stack))
        .filter(({ name }) => names.length === 0 || names.includes(name))
        .flatMap(replicasOf)
        .filter((replica) => options.all || isActive(replica));
      const { vms, silentNodeIds } = await node.client(UsageService).listVmUsage({ limit: MAXIMUM_VMS });
      const usages = new Map(vms.map((usage) => [usage.name, usage]));
      const byVm = Map.groupBy(replicas, ({ name }) => name);
      const rows = Array.from(byVm, ([name, sharing]) => rowOf(name, sharing, usages.get(name)));
      const print = () => printer.lines(renderRows(rows, options.format, TABLE, printer.layout));
      return { shown: rows.length, total: rows.length, silentNodeIds, print };
    });
  },
});

function rowOf(name: string, sharing: readonly Replica[], vm: VmUsage | undefined) {
  const { usage, memoryLimitBytes } = vm ?? {};
  const usedBytes = usage?.guestMemoryBytes;
  const percent = (share: number | undefined): string =>
    share === undefined ? UNKNOWN : `${(share * 100).toFixed(2)}%`;
  const pair = (...texts: readonly string[]): string => texts.map((text) => text || UNKNOWN).join(" / ");
  return {
    ...{ ID: name, Name: name, Container: name },
    Service: sharing.map(({ service }) => service.name).join(", "),
    CPUPerc: percent(usage?.cpu),
    MemUsage: pair(bytesText(usedBytes), bytesText(memoryLimitBytes)),
    MemPerc: percent(usedBytes === undefined || !memoryLimitBytes ? undefined : usedBytes / memoryLimitBytes),
    NetIO: pair(rateText(usage?.networkReceiveBytesPerSecond), rateText(usage?.networkTransmitBytesPerSecond)),
    BlockIO: pair(rateText(usage?.diskReadBytesPerSecond), rateText(usage?.diskWriteBytesPerSecond)),
  };
}
