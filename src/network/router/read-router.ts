/** Reads what the kernel has in the namespace of a network. */
import * as z from "zod/mini";
import { parseJson } from "#base/json.ts";
import { type NetworkTools, refuseOutputOf } from "../host/network-tools.ts";
import type { NetworkFlow } from "../network-plane.ts";
import { MAXIMUM_FLOWS } from "../plan/plan-filter.ts";
import { TABLE_NAME, type TableObject } from "../plan/plan-transactions.ts";
import { encapsulated, ROUTE_PROTOCOL } from "../plan/plan-members.ts";

export interface RouterReading extends TableReading {
  /** The links by name. */
  readonly links: ReadonlyMap<string, LinkReading>;
  /** The routes by destination, as `ip route` takes them. */
  readonly routes: ReadonlyMap<string, string>;
}

interface TableReading {
  readonly objects: readonly TableObject[];
  readonly ruleCount: number;
  /** Elements by set. */
  readonly sets: ReadonlyMap<string, readonly unknown[]>;
  /** Packets by counter. */
  readonly counters: ReadonlyMap<string, number>;
}

interface LinkReading {
  readonly index: number;
  readonly isUp: boolean;
  readonly alias: string | undefined;
}

const linksSchema = z.array(
  z.object({
    ifindex: z.number(),
    ifname: z.string(),
    flags: z.array(z.string()),
    ifalias: z.optional(z.string()),
  }),
);
const optionalText = z.optional(z.string());
const routesSchema = z.array(
  z.object({
    dst: z.string(),
    type: optionalText,
    gateway: optionalText,
    dev: optionalText,
    encap: z.optional(z.unknown()),
  }),
);

const named = { table: z.string(), name: z.string() };
const rulesetSchema = z.object({
  nftables: z.array(
    z.object({
      chain: z.optional(z.object(named)),
      set: z.optional(z.object({ ...named, elem: z.optional(z.array(z.unknown())) })),
      counter: z.optional(z.object({ ...named, packets: z.number() })),
      rule: z.optional(z.object({ table: z.string() })),
    }),
  ),
});

/** @throws BlixardError TOOL_FAILED */
export async function readLinks(tools: NetworkTools): Promise<RouterReading["links"]> {
  return parseLinks(await tools.run("ip", ["-json", "link", "show"]));
}

function parseLinks(json: string): RouterReading["links"] {
  return new Map(
    parseJson(linksSchema, json, refuseOutputOf("ip")).map(({ ifindex, ifname, flags, ifalias }) => [
      ifname,
      { index: ifindex, isUp: flags.includes("UP"), alias: ifalias },
    ]),
  );
}

/** @throws BlixardError TOOL_FAILED */
export async function readRouter(tools: NetworkTools): Promise<RouterReading> {
  // Without "table all", a namespace that never had a route is an error.
  const commands = `link show\nroute show table all proto ${ROUTE_PROTOCOL}\n`;
  const [output, table] = await Promise.all([tools.run("ip", ["-json", "-batch", "-"], commands), readTable(tools)]);
  const [links = "", routes = ""] = output.split("\n");
  return {
    ...table,
    links: parseLinks(links),
    routes: new Map(
      parseJson(routesSchema, routes, refuseOutputOf("ip")).map(({ dst, type, gateway, dev, encap }) => {
        if (type !== undefined) return [dst, `${type} ${dst}`];
        const to = encap === undefined ? dst : encapsulated(dst);
        return [dst, gateway === undefined ? `${to} dev ${dev}` : `${to} via ${gateway} dev ${dev} onlink`];
      }),
    ),
  };
}

/** @throws BlixardError TOOL_FAILED */
export async function readTable(tools: NetworkTools): Promise<TableReading> {
  const all = parseJson(
    rulesetSchema,
    await tools.run("nft", ["--json", "list", "ruleset"]),
    refuseOutputOf("nft"),
  ).nftables;
  const own = <Kind extends keyof (typeof all)[number]>(kind: Kind) =>
    all.flatMap((item) => (item[kind]?.table === TABLE_NAME ? [item[kind]] : []));
  return {
    objects: (["chain", "set", "counter"] as const).flatMap((kind) => own(kind).map(({ name }) => ({ kind, name }))),
    ruleCount: own("rule").length,
    sets: new Map(own("set").map(({ name, elem = [] }) => [name, elem])),
    counters: new Map(own("counter").map(({ name, packets }) => [name, packets])),
  };
}

function countedSchema<Key extends z.ZodMiniType>(val: Key) {
  return z.object({ elem: z.object({ val, counter: z.object({ packets: z.number(), bytes: z.number() }) }) });
}

const flowSchema = countedSchema(
  z.object({ concat: z.tuple([z.string(), z.string(), z.union([z.string(), z.number()]), z.number()]) }),
);
const dropsSchema = countedSchema(z.string());
/** Without /etc/protocols, nft prints numbers. */
const protocols: Readonly<Record<string, NetworkFlow["protocol"]>> = {
  icmp: "icmp",
  tcp: "tcp",
  udp: "udp",
  1: "icmp",
  6: "tcp",
  17: "udp",
};

export function flowsOf({ sets }: TableReading): { flows: readonly NetworkFlow[]; isTruncated: boolean } {
  const verdicts = ["allowed", "refused"] as const;
  const elementsOf = (verdict: string): readonly unknown[] => sets.get(`${verdict}_flows`) ?? [];
  const flows = verdicts.flatMap((verdict) =>
    elementsOf(verdict).flatMap((element) => {
      const found = flowSchema.safeParse(element).data?.elem;
      if (found === undefined) return [];
      const [sourceAddress, targetAddress, protocolName, port] = found.val.concat;
      const protocol = protocols[protocolName];
      return protocol === undefined
        ? []
        : [{ sourceAddress, targetAddress, protocol, port, verdict, ...found.counter }];
    }),
  );
  return { flows, isTruncated: verdicts.some((verdict) => elementsOf(verdict).length >= MAXIMUM_FLOWS) };
}

/** Dropped packets: by interface, or for `refused` by the address of the target. */
export function dropsOf({ sets }: TableReading, set: "spoofed" | "limited" | "refused"): ReadonlyMap<string, number> {
  const found = (sets.get(set) ?? []).flatMap((element) => dropsSchema.safeParse(element).data?.elem ?? []);
  return new Map(found.map(({ val, counter }) => [val, counter.packets]));
}
