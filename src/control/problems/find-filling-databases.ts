/** Finds the databases whose connections are nearly all in use, and says who has them. A node is not trusted. Pure. */
import type { FillingDatabase } from "#gen/api/blixard/node/v1/problem_pb.ts";
import type { StoreView } from "#store/cache/store-view.ts";
import { vmPath } from "#view/paths.ts";
import { serviceOf } from "../stacks/service-of.ts";
import { type Finding, sentences } from "./finding.ts";

const systems: ReadonlyMap<string, { readonly title: string; readonly setting: string }> = new Map([
  ["postgresql", { title: "PostgreSQL", setting: "max_connections" }],
  ["mysql", { title: "MySQL", setting: "max_connections" }],
  ["mariadb", { title: "MariaDB", setting: "max_connections" }],
  ["redis", { title: "Redis", setting: "maxclients" }],
]);

/** A database is asked twice a minute, and a problem must show in two of its answers. */
const TWO_ANSWERS_MS = 75_000;

export function findFillingDatabases(
  view: StoreView,
  nodeId: string,
  databases: readonly FillingDatabase[],
): Finding[] {
  return databases.flatMap((database): Finding | never[] => {
    const [vm, system] = [view.vm(database.vmId), systems.get(database.system)];
    if (vm?.placement?.nodeId !== nodeId || system === undefined) return [];
    const { project, name } = vm.intent;
    const { used, limit, clientShare, idleShare, waitingShare } = database;
    const client = nameOfClient(view, project, database.client);
    const isFull = used >= limit;
    const raise = `raise the database's \`${system.setting}\``;
    const [state, advice] =
      waitingShare >= 0.5
        ? [
            `, and ${percentText(waitingShare)} of those wait for a lock`,
            "A slow trace of `blixard trace list` names who holds the lock",
          ]
        : idleShare >= 0.5
          ? [
              `, and ${percentText(idleShare)} of those are idle`,
              `Make its pool smaller, close the connections that it leaks, or ${raise}`,
            ]
          : ["", `\`blixard calls\` shows which statements keep them busy. Make those faster, or ${raise}`];
    return {
      kind: "connections_filling",
      project,
      subject: { kind: "vm", name },
      severity: isFull ? "failure" : "warning",
      title: `${system.title} in VM ${name} has ${isFull ? "no connection" : "few connections"} left`,
      reason: sentences(
        limit === 0 ? "It refuses new ones" : `${Math.min(used, limit)} of its ${limit} connections are in use`,
        client !== undefined && `${percentText(clientShare)} of them belong to ${client}${state}`,
      ),
      advice: sentences(advice),
      path: vmPath(name),
      graceMs: TWO_ANSWERS_MS,
    };
  });
}

/** Returns the name that the user has written. */
function nameOfClient(view: StoreView, project: string, client: string): string | undefined {
  const [, kind, name] = /^(vm|group|job)\/([\w.-]{1,63})$/.exec(client) ?? [];
  if (kind === undefined || name === undefined) return /^[\w' -]{1,63}$/.test(client) ? client : undefined;
  return serviceOf(view, { kind, project, name })?.services.join(" or ") || name;
}

function percentText(share: number): string {
  return `${Math.round(100 * Math.min(1, Math.max(0, share || 0)))} %`;
}
