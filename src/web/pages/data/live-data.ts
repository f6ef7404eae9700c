/** Data that stays up to date while the page is visible. A hidden page has no connections: browsers allow only six. */
import { useCallback, useEffect, useRef, useState } from "preact/hooks";
import type { Vm } from "#gen/api/blixard/v1/vm_pb.ts";
import type { BlixardError } from "#base/errors.ts";
import { type NodeCalls, toFailure, useCalls } from "./node-calls.ts";

const POLL_INTERVAL_MS = 4_000;
/** A node that answers slowly is asked less often. */
const REST_PER_WORK = 10;
const LONGEST_REST_MS = 15_000;
const SETTLE_MS = 250;
const LEAST_RETRY_DELAY_MS = 500;
const MAXIMUM_RETRY_DELAY_MS = 8_000;
/** The pause after a stream that the node has ended. */
const REPEAT_DELAY_MS = 2_000;

export interface Loading<T> {
  /** The last answer. It stays while newer ones fail. */
  readonly value: T | undefined;
  /** This error explains why the value is missing, or not up to date. */
  readonly failure: BlixardError | undefined;
}

/** Follows one VM. Its value is null when it has been deleted. */
export function useVm(name: string): Loading<Vm | null> {
  const calls = useCalls();
  const [live, setLive] = useState<Loading<Vm | null>>({ value: undefined, failure: undefined });
  useWhileVisible([calls, name], (signal) => {
    const watch = async (onProgress: () => void): Promise<void> => {
      let vm: Vm | null = null;
      for await (const { event } of calls.vms.watchVms({ vm: name }, { signal })) {
        onProgress();
        if (event.case !== "synced") vm = event.case === "changed" ? event.value : null;
        setLive({ value: vm, failure: undefined });
      }
    };
    return followStream(signal, watch, (failure) => setLive(({ value }) => ({ value, failure })));
  });
  return live;
}

/** Repeats `attempt` until the signal, at longer and longer intervals while there is no progress. */
export async function followStream(
  signal: AbortSignal,
  attempt: (onProgress: () => void) => Promise<void>,
  onFailure: (failure: BlixardError) => void,
): Promise<void> {
  let delayMs = LEAST_RETRY_DELAY_MS;
  while (!signal.aborted) {
    try {
      await attempt(() => (delayMs = LEAST_RETRY_DELAY_MS));
      delayMs = Math.max(delayMs, REPEAT_DELAY_MS);
    } catch (error) {
      if (signal.aborted) return;
      onFailure(toFailure(error));
      if (isDenied(error)) return;
    }
    await new Promise((resolve) => setTimeout(resolve, delayMs));
    delayMs = Math.min(delayMs * 2, MAXIMUM_RETRY_DELAY_MS);
  }
}

/** Such a call is not repeated, because each attempt would be a line in the audit log. */
function isDenied(error: unknown): boolean {
  const { code, field } = toFailure(error);
  // To a user without a role in it, a project seems not to exist.
  return code === "PERMISSION_DENIED" || (code === "OBJECT_NOT_FOUND" && field === "project");
}

export interface Polled<T> extends Loading<T> {
  readonly reload: () => void;
}

interface PollOptions {
  /** Identifies the request: another one starts without a value. */
  readonly key?: string;
  /** Another one only asks again. */
  readonly revision?: string;
  readonly intervalMs?: number;
}

export function usePolled<T>(
  load: (calls: NodeCalls, options: { readonly signal: AbortSignal }) => Promise<T>,
  { key = "", revision = "", intervalMs = POLL_INTERVAL_MS }: PollOptions = {},
): Polled<T> {
  const calls = useCalls();
  const [answer, setAnswer] = useState<{ key: string; value?: T; failure?: BlixardError }>({ key });
  const [reloads, setReloads] = useState(0);
  const latestLoad = useRef(load);
  latestLoad.current = load;
  useWhileVisible([calls, key, revision, intervalMs, reloads], async (signal) => {
    while (!signal.aborted) {
      const startMs = performance.now();
      try {
        const value = await latestLoad.current(calls, { signal });
        if (!signal.aborted) setAnswer({ key, value });
      } catch (error) {
        if (!signal.aborted)
          setAnswer((last) => ({ ...(last.key === key ? last : { key }), failure: toFailure(error) }));
        if (isDenied(error)) return;
      }
      const restMs = Math.min((performance.now() - startMs) * REST_PER_WORK, LONGEST_REST_MS);
      await new Promise((resolve) => setTimeout(resolve, Math.max(intervalMs, restMs)));
    }
  });
  const { value, failure } = answer.key === key ? answer : {};
  return { value, failure, reload: useCallback(() => setReloads((count) => count + 1), []) };
}

/** Runs `work` while the page is visible, and again when an input changes. Its signal is aborted at the end. */
export function useWhileVisible(inputs: readonly unknown[], work: (signal: AbortSignal) => Promise<void>): void {
  const [isVisible, setVisible] = useState(!document.hidden);
  useEffect(() => {
    const update = (): void => setVisible(!document.hidden);
    document.addEventListener("visibilitychange", update);
    return () => document.removeEventListener("visibilitychange", update);
  }, []);
  useEffect(() => {
    const end = new AbortController();
    if (isVisible) void work(end.signal);
    return () => end.abort();
  }, [...inputs, isVisible]);
}

/** The value when it has not changed for a moment, so that not every key causes a call. */
export function useSettled<T>(value: T): T {
  const [settled, setSettled] = useState(value);
  useEffect(() => {
    const timer = setTimeout(() => setSettled(value), SETTLE_MS);
    return () => clearTimeout(timer);
  }, [value]);
  return settled;
}
