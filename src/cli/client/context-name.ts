/** Decides how the context of a new login is named. Pure. */
import { type ClusterContext, LOCAL_CONTEXT } from "./contexts.ts";
import { usageError } from "../usage-error.ts";

type Known = Pick<ClusterContext, "name" | "clusterId" | "clusterName">;

/** @throws BlixardError USAGE if the login would replace the certificate for another cluster */
export function checkContextName(name: string, clusterId: string, contexts: readonly Known[]): void {
  if (name === LOCAL_CONTEXT)
    usageError("the context local is the node on this machine", "Choose another name. The token was not used.");
  const other = contexts.find((context) => context.name === name && context.clusterId !== clusterId);
  if (other === undefined) return;
  usageError(
    `the context ${name} belongs to another cluster, ${other.clusterName}`,
    `Choose another name, or remove it: \`blixard context remove ${name}\`. The token was not used.`,
  );
}

/** Name of the cluster, unless another cluster already uses it here. */
export function chooseContextName(clusterName: string, clusterId: string, contexts: readonly Known[]): string {
  const known = contexts.find((context) => context.clusterId === clusterId);
  if (known !== undefined) return known.name;
  const taken = new Set([LOCAL_CONTEXT, ...contexts.map(({ name }) => name)]);
  const base = toPlainName(clusterName) || "cluster";
  for (let number = 1; ; number++) {
    const name = number === 1 ? base : `${base}-${number}`;
    if (!taken.has(name)) return name;
  }
}

/** Keeps what the names of contexts and users may contain. */
export function toPlainName(text: string): string {
  const plain = text.toLowerCase().replaceAll(/[^a-z0-9._-]+/g, "-");
  return plain.replace(/^[^a-z0-9]+/, "").slice(0, 48);
}
