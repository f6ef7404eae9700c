/** Watches the paths to the nodes that have VMs of a network. */
import { BlixardError } from "#base/errors.ts";
import type { NetworkHost } from "./host/network-tools.ts";
import type { PathReport } from "./network-plane.ts";
import type { NetworkView } from "./plan/network-state.ts";
import { createPathProbes, describePath, judgePath, ROUNDS_FOR_VERDICT } from "./router/path-probes.ts";

export interface PathWatch {
  /** Idempotent. */
  start(): void;
  /** The keys are the IDs of the nodes that have VMs. */
  readonly reports: ReadonlyMap<string, PathReport>;
  blockedNodeIds(): ReadonlySet<string>;
  /** @throws BlixardError NETWORK_UNAVAILABLE, TOOL_FAILED; the signal's reason */
  probe(nodeId: string, signal: AbortSignal): Promise<PathReport>;
  stop(): Promise<void>;
}

export interface PathWatchOptions extends NetworkHost {
  readonly namespacePath: string;
  readonly view: () => NetworkView;
  /** It is also called for the first verdict about a node, unless that is good. */
  readonly onChange: (report: PathReport) => void;
}

const ROUND_MS = 1_000;
/**
 * A regular round waits this long, and the next one follows at once if an answer is missing. So a dead node is known
 * before TCP repeats a SYN for the second time, after 3 s.
 */
const REGULAR_WAIT_MS = 500;
/** A round is this short while a caller waits. Later rounds also see late answers. */
const QUICK_ROUND_MS = 300;
const RETRY_MS = 30_000;

export function watchPaths({ namespacePath, view, tools, clock, tasks, onChange }: PathWatchOptions): PathWatch {
  const probes = createPathProbes(namespacePath, view, tools, clock);
  const stopped = new AbortController();
  let reports = new Map<string, PathReport>();
  let homeIds: ReadonlySet<string | undefined> = new Set();
  let history = new Map<string, readonly PathReport["state"][]>();

  async function pass(signal: AbortSignal): Promise<number> {
    const { members, neighbors, nodeId, lostNodeIds } = view();
    homeIds = new Set(members.values().map((member) => member.nodeId));
    // A lost node without VMs may have had connections of its proxy.
    const nodeIds = homeIds.union(lostNodeIds);
    const targets = [...neighbors.values()].filter(({ id }) => id !== nodeId && nodeIds.has(id));
    const answers = await probes.round(targets, REGULAR_WAIT_MS, signal);
    const before = reports;
    const earlier = history;
    reports = new Map();
    history = new Map();
    for (const { target, state: latest } of answers) {
      const states = [...(earlier.get(target.id) ?? []), latest].slice(-ROUNDS_FOR_VERDICT);
      history.set(target.id, states);
      const state = judgePath(states);
      if (state !== undefined) reports.set(target.id, describePath({ target, state }, view()));
    }
    for (const [id, report] of reports) if (report.state !== (before.get(id)?.state ?? "good")) onChange(report);
    const hasDoubt = answers.some(({ state }) => state !== "good");
    return hasDoubt ? 0 : ROUND_MS - REGULAR_WAIT_MS;
  }

  const subject = `network ${view().network.name}`;
  const warning = `${subject}: cannot probe the paths to other nodes`;
  const task = { name: "network_paths", subject, warning, clock, backoff: RETRY_MS } as const;
  const repetition = tasks.repeat(task, pass);

  return {
    start: () => repetition.start(),
    get reports() {
      return new Map(reports.entries().filter(([id]) => homeIds.has(id)));
    },
    blockedNodeIds: () =>
      new Set(reports.values().flatMap(({ nodeId, state }) => (state === "blocked" ? [nodeId] : []))),
    async probe(nodeId, signal) {
      const target = view().neighbors.get(nodeId);
      if (target === undefined) throw new BlixardError("NETWORK_UNAVAILABLE", `${nodeId} has no tunnel`);
      const states: PathReport["state"][] = [];
      for (;;) {
        const waitMs = states.length === 0 ? QUICK_ROUND_MS : ROUND_MS;
        const answers = await probes.round([target], waitMs, AbortSignal.any([signal, stopped.signal]));
        states.push(...answers.map(({ state }) => state));
        const state = judgePath(states);
        if (state !== undefined) return describePath({ target, state }, view());
      }
    },
    async stop() {
      stopped.abort(new BlixardError("NETWORK_UNAVAILABLE", "this node no longer has the network"));
      await repetition.stop();
      await probes.close();
    },
  };
}
