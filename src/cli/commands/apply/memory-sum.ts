/** Adds up the memory that a file asks for, because the nodes reserve all of it, unlike Docker. Pure. */
import type { PlannedChange } from "#gen/api/blixard/v1/apply_pb.ts";
import { approximateSize } from "#base/quantity.ts";
import { vmFields } from "#model/vm/vm-fields.ts";
import { countText } from "#view/counts.ts";
import type { Table } from "../../file/read-file.ts";

interface GuestValues {
  readonly memory?: number;
  readonly template?: string;
  readonly count?: number;
  readonly min?: number;
  readonly max?: number;
}

const KINDS = ["vm", "group", "job"];
const FIELDS = new Set(["memoryBytes", "count", "min", "max"]);

/** Returns nothing unless the plan changes the sum. The file does not say how much a VM from a template has. */
export function memoryLines(
  tables: readonly Pick<Table, "format" | "values">[],
  changes: readonly Pick<PlannedChange, "kind" | "action" | "fields">[],
): readonly string[] {
  const isChanged = changes.some(
    ({ kind, action, fields }) =>
      KINDS.includes(kind) && (action === "create" || fields.some(({ name }) => FIELDS.has(name))),
  );
  const guests = tables.flatMap(({ format: { kind }, values }) => {
    const { memory, template, count, min = 1, max } = values as GuestValues;
    if (!KINDS.includes(kind) || template !== undefined) return [];
    return {
      kind,
      isChosen: memory !== undefined,
      bytes: memory ?? vmFields.memoryBytes.default,
      count: max ?? count ?? min,
    };
  });
  const lasting = guests.filter(({ kind }) => kind !== "job");
  const count = lasting.reduce((sum, each) => sum + each.count, 0);
  if (!isChanged || (count <= 1 && !guests.some(({ isChosen }) => isChosen))) return [];
  const sumOf = (some: typeof guests): number => some.reduce((sum, each) => sum + each.count * each.bytes, 0);
  const jobBytes = sumOf(guests) - sumOf(lasting);
  const ofJobs = jobBytes === 0 ? "" : `, and ${approximateSize(jobBytes)} for jobs while they run`;
  return [`Memory: ${approximateSize(sumOf(lasting))} for ${countText(count, "VM")}${ofJobs}.`];
}
