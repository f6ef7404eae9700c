/**
 * Decides whether what the nodes use is level. Pure.
 *
 * The first quarter of the soak is the warm-up. Roles and VMs change their nodes, so a node is not compared with itself:
 * its median in the last quarter must not exceed the most that any node used in the second quarter.
 */
import { median } from "../../../bench/statistics.ts";

/** For each quantity, by how much it may exceed that reference. */
const TOLERANCES = {
  "MiB of the daemon": 20,
  "MiB of other programs": 20,
  descriptors: 10,
  processes: 0,
  // Each backup adds a few records.
  "KiB of records": 32,
  // Most of this is history, which grows by 9 MiB in an hour. etcd removes it every 10 minutes, or later if its leader
  // is a new process. So this only shows that history is removed at all.
  "KiB in the store": 3072,
  "MiB on the disk": 16,
} as const;

type Quantity = keyof typeof TOLERANCES;
export type Values = Readonly<Record<Quantity, number>>;

export interface Sample {
  readonly minute: number;
  readonly nodeId: string;
  readonly values: Values;
}

export function findGrowth(samples: readonly Sample[]): string[] {
  return compare(samples)
    .filter(({ quantity, reference, last }) => last > reference + TOLERANCES[quantity])
    .map(
      ({ quantity, nodeId, reference, last }) => `${nodeId}, ${quantity}: ${reference} at first, ${last} at the end`,
    );
}

/** One line for each quantity, with each node's median in the second and in the last quarter. */
export function describeLevels(samples: readonly Sample[]): string {
  return [...Map.groupBy(compare(samples), ({ quantity }) => quantity)]
    .map(
      ([quantity, nodes]) =>
        quantity.padEnd(22) + nodes.map(({ early, last }) => `${early} → ${last}`.padEnd(14)).join(""),
    )
    .join("\n");
}

function compare(samples: readonly Sample[]) {
  const endMinute = samples.at(-1)?.minute ?? 0;
  const nodeIds = [...new Set(samples.map(({ nodeId }) => nodeId))];
  return (Object.keys(TOLERANCES) as Quantity[]).flatMap((quantity) => {
    const valuesOf = (quarter: number, id?: string): number[] =>
      samples
        .filter(({ minute, nodeId }) => Math.ceil((4 * minute) / endMinute) === quarter && (id ?? nodeId) === nodeId)
        .map(({ values }) => values[quantity]);
    const reference = Math.round(Math.max(...valuesOf(2)));
    return nodeIds.map((nodeId) => {
      const [early, last] = [Math.round(median(valuesOf(2, nodeId))), Math.round(median(valuesOf(4, nodeId)))];
      return { quantity, nodeId, reference, early, last };
    });
  });
}
