/** What telemetry reports about itself. */
import { VmService } from "#gen/api/blixard/v1/vm_pb.ts";
import type { PlainValue } from "#test/support/otlp-checks.ts";
import { SCRAPER, type SignalScene, type SignalStep } from "./signal-scene.ts";

export const telemetrySteps: readonly SignalStep[] = [
  scrapeWithoutToken,
  exceedSeriesLimit,
  overflowSpool,
  scrapePages,
];

const CALLS_AT_ONCE = 100;

async function scrapeWithoutToken({ cluster, watch }: SignalScene): Promise<void> {
  await cluster.machine(1).scrape();
  await watch.expect(["metric blixard.telemetry.scrape.rejected"]);
}

/** The earlier steps have called more methods of node-1 than its limit allows. */
function exceedSeriesLimit({ watch }: SignalScene): Promise<void> {
  return watch.expect(["metric blixard.telemetry.series.overflows", "attribute otel.metric.overflow"]);
}

/** A client keeps a node busy while its destination refuses the spans. */
async function overflowSpool({ cluster, watch, receiverOf }: SignalScene): Promise<void> {
  const machine = cluster.machine(2);
  const client = machine.client(VmService);
  const headers = { baggage: `tenant=${"a".repeat(4_000)}` };
  const calls = () => Promise.all(Array.from({ length: CALLS_AT_ONCE }, () => client.getVm({ vm: "db" }, { headers })));
  receiverOf(machine).misbehave({ kind: "refuse" }, { signal: "traces" });
  await watch.expect(["metric blixard.telemetry.spool.dropped"], calls);
  receiverOf(machine).misbehave(undefined);

  // A node reports the state of a destination on stderr only, because the destination may be what fails.
  await watch.expect(
    ["event blixard.telemetry.destination_state", "attribute blixard.telemetry.item_count"],
    async () => {
      const lines = machine.node.output.split("\n").slice(0, -1);
      const logs = lines.filter((line) => line.includes('"blixard.telemetry.destination"')).map(logOf);
      watch.check({ spans: [], points: [], logs });
    },
  );
}

async function scrapePages({ cluster, watch }: SignalScene): Promise<void> {
  for (const machine of cluster.machines) watch.checkPage(await machine.scrape(SCRAPER));
}

function logOf(line: string) {
  const record = JSON.parse(line) as Record<string, PlainValue> & { level: string; event_name?: string };
  // The names of attributes have a dot, and the other fields of a line have none.
  const attributes = Object.fromEntries(Object.entries(record).filter(([key]) => key.includes(".")));
  const { level: severityText, event_name: eventName = "" } = record;
  return { body: "", traceId: "", resource: {}, severityText, eventName, attributes };
}
