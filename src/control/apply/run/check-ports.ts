/** Asks the nodes whether they have opened the published ports and the routes of an apply. `plan-ports.ts` decides. */
import { forEachConcurrently } from "#base/concurrency.ts";
import { titleOfObject } from "#kinds/object-errors.ts";
import type { ObjectName } from "#kinds/kind.ts";
import type { ListenerState } from "#model/network/host-listener.ts";
import { authorshipOf } from "./authorship.ts";
import { type ApplyContext, type Goal, pause, type PhaseResult, withGaps } from "./context.ts";
import type { ApplyPorts } from "./journal.ts";
import {
  describePort,
  failureOfPort,
  findClosedPorts,
  findWantedPorts,
  keyOfListener,
  type ObservedPort,
  type WantedPort,
} from "./plan-ports.ts";

/** The last holder of a port needs some seconds to close it, and the node tries again every two. */
const HANDOVER_MS = 10_000;
/** A node that dies is declared dead within this time. One that only the leader cannot reach must not fail the apply. */
const ANSWER_MS = 30_000;
const INTERVAL_MS = 250;
const CONCURRENT_CALLS = 16;
const UNKNOWN: ListenerState = { kind: "unknown" };

/** A rollback cannot do better than the earlier settings, so it checks nothing. */
export async function checkPorts(
  context: ApplyContext,
  goal: Goal,
  objects: readonly ObjectName[],
): Promise<PhaseResult> {
  const { journal, view, ports, clock, signal } = context;
  if (goal.isRollback) return { goal };
  for (const startMs = clock.monotonicMs(); ;) {
    const wanted = findWantedPorts(view(), objects, authorshipOf(journal.record()));
    const [port] = findClosedPorts(await observePorts(ports, wanted, signal));
    if (port === undefined) return { goal };
    const waitedMs = clock.monotonicMs() - startMs;
    if (port.state.kind === "closed" && waitedMs >= HANDOVER_MS)
      return { goal, failure: failureOfPort(port, port.state.cause), rollsBack: port.isOwn };
    if (waitedMs >= ANSWER_MS)
      return {
        goal: withGaps(goal, [`${titleOfObject(port.object)}: it is unknown whether ${describePort(port)} answers.`]),
      };
    const { state, remainingCount } = journal.record().apply;
    const progress = `it waits for ${describePort(port)}`;
    await pause(context, { state, progress, remainingCount, durationMs: INTERVAL_MS });
  }
}

/** The ports of a node that does not answer are unknown. */
export async function observePorts(
  { readListeners }: Pick<ApplyPorts, "readListeners">,
  wanted: readonly WantedPort[],
  signal: AbortSignal,
): Promise<readonly ObservedPort[]> {
  const states = new Map<string, ReadonlyMap<string, ListenerState | undefined>>();
  await forEachConcurrently(
    [...Map.groupBy(wanted, ({ node }) => node.id)],
    CONCURRENT_CALLS,
    async ([nodeId, own]) => {
      const listeners = [...new Map(own.map(({ listener }) => [keyOfListener(listener), listener])).values()];
      const answers = await readListeners(nodeId, listeners, signal).catch(() => []);
      states.set(nodeId, new Map(listeners.map((listener, index) => [keyOfListener(listener), answers[index]])));
    },
  );
  signal.throwIfAborted();
  return wanted.map((port) => ({
    ...port,
    state: states.get(port.node.id)?.get(keyOfListener(port.listener)) ?? UNKNOWN,
  }));
}
