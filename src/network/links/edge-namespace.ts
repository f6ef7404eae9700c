/** Reads and changes what the kernel has in the edge namespace. Each function throws BlixardError TOOL_FAILED. */
import * as z from "zod/mini";
import { parseJson } from "#base/json.ts";
import { applySettings, type NetworkTools, refuseOutputOf } from "../host/network-tools.ts";
import { TABLE_NAME } from "../plan/plan-transactions.ts";
import { readLinks, readTable } from "../router/read-router.ts";
import { type EdgeReading, edgeSettings, linkNameOf, planEdgeRules, planLink } from "../plan/plan-edge-links.ts";

const text = z.string();
const interfacesSchema = z.array(
  z.object({ ifname: text, flags: z.array(text), addr_info: z.array(z.object({ local: text })) }),
);
const routesSchema = z.array(z.object({ dst: text, dev: z.optional(text) }));
const rulesSchema = z.array(z.object({ src: text }));

export async function readEdge(edge: NetworkTools): Promise<EdgeReading> {
  const output = await edge.run("ip", ["-json", "-batch", "-"], "address show\nroute show table all\nrule show\n");
  const [interfaces = "", routes = "", rules = ""] = output.split("\n");
  const refuse = refuseOutputOf("ip");
  return {
    interfaces: new Map(
      parseJson(interfacesSchema, interfaces, refuse).map(({ ifname, flags, addr_info: addresses }) => [
        ifname,
        { hasCarrier: flags.includes("LOWER_UP"), addresses: addresses.map(({ local }) => local) },
      ]),
    ),
    routed: new Set(
      parseJson(routesSchema, routes, refuse).flatMap(({ dst, dev }) => (dst === "default" ? (dev ?? []) : [])),
    ),
    ruled: new Set(parseJson(rulesSchema, rules, refuse).map(({ src }) => src)),
  };
}

/** Writes what belongs to no link. Idempotent. */
export async function prepareEdge(edge: NetworkTools, checkerUserId: number): Promise<void> {
  const table = `table ip ${TABLE_NAME}`;
  const chains = Object.entries(planEdgeRules(checkerUserId)).map(
    ([hook, rules]) => `chain ${hook} { type filter hook ${hook} priority filter; ${rules.join("; ")}; }`,
  );
  await Promise.all([
    edge.nft([`add ${table}`, `delete ${table}`, `${table} {`, ...chains, "}"]),
    edge.ip(["link set dev lo up"]),
    applySettings(edge, edgeSettings),
  ]);
}

export async function hasItsRules(edge: NetworkTools, checkerUserId: number): Promise<boolean> {
  return (await readTable(edge)).ruleCount === Object.values(planEdgeRules(checkerUserId)).flat().length;
}

export async function writeLink(
  edge: NetworkTools,
  router: NetworkTools & { readonly path: string },
  link: number,
  reading: EdgeReading,
): Promise<void> {
  const plan = planLink(link, router.path, reading);
  await edge.ip(plan.edge);
  await router.ip(plan.router).catch(async (error: unknown) => {
    // If the other end is in an earlier router of the network, the next attempt needs a new pair.
    if (!(await readLinks(router)).has(linkNameOf(link))) await edge.ip([`link delete dev ${linkNameOf(link)}`]);
    throw error;
  });
}
