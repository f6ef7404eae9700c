/** Tells a network's responder which health checks to run, and reports their results for each VM. */
import { randomUUID } from "node:crypto";
import type { CheckResult, NetworkMember, NetworkService } from "#model/network/network.ts";
import { selects } from "#model/network/plan-connection.ts";
import { type Verdict, verdictsSchema } from "../checks/health-checks.ts";
import { askProgram } from "../programs/control-socket.ts";
import type { Program } from "./network-programs.ts";
import type { CheckEntry } from "./responder.ts";

export function createMemberChecks(
  responder: Program,
  onChecks: (vmId: string, results: readonly CheckResult[]) => void,
) {
  const checkKey = ({ vmId, serviceId }: Pick<CheckEntry, "vmId" | "serviceId">): string =>
    `check ${vmId} ${serviceId}`;
  const leftChecks = responder.journal.entries.values().filter((entry) => entry.kind === "check");
  const checks = new Map<string, readonly CheckEntry[]>(Map.groupBy(leftChecks, ({ vmId }) => vmId));
  let verdicts: Readonly<Record<string, Verdict>> = {};
  const reported = new Map<string, string>();
  let revision = "";

  /** Waits until every check has a verdict, because a missing result would take the VM out of its service. */
  function report(vmId: string): void {
    const wanted = checks.get(vmId) ?? [];
    const results = wanted.flatMap(({ serviceId, runId }) =>
      verdicts[runId] ? [{ serviceId, ...verdicts[runId] }] : [],
    );
    const text = JSON.stringify(results);
    if (results.length < wanted.length || reported.get(vmId) === text) return;
    if (wanted.length === 0) reported.delete(vmId);
    else reported.set(vmId, text);
    onChecks(vmId, results);
  }

  function set(vmId: string, wanted: readonly CheckEntry[]): void {
    const before = checks.get(vmId) ?? [];
    if (before.length === 0 && wanted.length === 0) return;
    const keys = wanted.map(checkKey);
    for (const key of before.map(checkKey)) if (!keys.includes(key)) responder.journal.set(key, undefined);
    for (const entry of wanted) responder.journal.set(checkKey(entry), entry);
    if (wanted.length === 0) checks.delete(vmId);
    else checks.set(vmId, wanted);
    report(vmId);
  }

  function plan({ id: vmId, address, labels }: NetworkMember, services: Iterable<NetworkService>): CheckEntry[] {
    return [...services].flatMap(({ id: serviceId, selector, check }) => {
      if (check === undefined || !selects(selector, labels)) return [];
      const entry = { kind: "check", vmId, serviceId, address, port: check.port, check, runId: "" } as const;
      const isSame = (old: CheckEntry): boolean => JSON.stringify({ ...old, runId: "" }) === JSON.stringify(entry);
      return [checks.get(vmId)?.find(isSame) ?? { ...entry, runId: randomUUID() }];
    });
  }

  /** Waits for the next change of the verdicts. It is a pass of a repeated task. */
  async function follow(signal: AbortSignal): Promise<number> {
    const answer = await askProgram(responder.dir, { kind: "checks", revision }, verdictsSchema, signal);
    // A responder that has just started has no verdicts yet. Until it has, the last ones count.
    const kept = [...checks.values()]
      .flat()
      .flatMap(({ runId }) => (verdicts[runId] ? [[runId, verdicts[runId]] as const] : []));
    verdicts = { ...Object.fromEntries(kept), ...answer.verdicts };
    revision = answer.revision;
    for (const vmId of checks.keys()) report(vmId);
    return 0;
  }

  return { has: (vmId: string) => checks.has(vmId), plan, set, follow };
}
