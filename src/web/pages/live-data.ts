/** Data that stays up to date while the page is visible. A hidden page has no connections: browsers allow only six. */
import { useCallback, useEffect, useMemo, useRef, useState } from "preact/hooks";
import type { Vm } from "#gen/api/blixard/v1/vm_pb.ts";
import type { BlixardError } from "#base/errors.ts";
import { type NodeCalls, toFailure } from "./node-calls.ts";

/** Changes that arrive within this time are shown together. */
const RENDER_INTERVAL_MS = 500;
const LEAST_RETRY_DELAY_MS = 500;
const MAXIMUM_RETRY_DELAY_MS = 8_000;
/** After a stream that the node has ended. */
const REPEAT_DELAY_MS = 2_000;

export interface LiveVms {
  /** By ID. Undefined until all are known. */
  readonly vms: ReadonlyMap<string, Vm> | undefined;
  /** Why the data is not up to date. */
  readonly failure: BlixardError | undefined;
}

/** @param vm name or ID of the only one, or "" for all */
export function useVms(calls: NodeCalls, vm: string, isNeeded: boolean, allProjects = false): LiveVms {
  // The VMs of an earlier request must not be shown.
  const request = useMemo(() => ({ calls, vm, allProjects }), [calls, vm, allProjects]);
  const isVisible = useVisibility();
  const [live, setLive] = useState<LiveVms & { readonly of: object }>({
    of: request,
    vms: undefined,
    failure: undefined,
  });
  useEffect(() => {
    if (!isNeeded || !isVisible) return undefined;
    const end = new AbortController();
    const watch = (signal: AbortSignal) => calls.vms.watchVms(vm === "" ? { allProjects } : { vm }, { signal });
    void followStream(
      end.signal,
      async (onProgress) => {
        await followVms(watch(end.signal), (vms) => {
          onProgress();
          if (!end.signal.aborted) setLive({ of: request, vms, failure: undefined });
        });
      },
      (failure) =>
        setLive((previous) => ({ vms: previous.of === request ? previous.vms : undefined, of: request, failure })),
    );
    return () => end.abort();
  }, [request, calls, vm, allProjects, isNeeded, isVisible]);
  return live.of === request ? live : { vms: undefined, failure: undefined };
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
    }
    await new Promise((resolve) => setTimeout(resolve, delayMs));
    delayMs = Math.min(delayMs * 2, MAXIMUM_RETRY_DELAY_MS);
  }
}

/** Publishes all VMs when they are known, and then again after changes. */
async function followVms(
  events: ReturnType<NodeCalls["vms"]["watchVms"]>,
  publish: (vms: ReadonlyMap<string, Vm>) => void,
): Promise<void> {
  const vms = new Map<string, Vm>();
  let isComplete = false;
  let timer: ReturnType<typeof setTimeout> | undefined;
  const publishSoon = (): void => {
    timer ??= setTimeout(() => {
      timer = undefined;
      publish(new Map(vms));
    }, RENDER_INTERVAL_MS);
  };
  try {
    for await (const { event } of events) {
      if (event.case === "changed") vms.set(event.value.id, event.value);
      if (event.case === "deleted") vms.delete(event.value);
      if (event.case === "synced") {
        isComplete = true;
        publish(new Map(vms));
      } else if (isComplete) publishSoon();
    }
  } finally {
    clearTimeout(timer);
  }
}

export interface Polled<T> {
  /** The last answer. It stays while newer ones fail. */
  readonly value: T | undefined;
  readonly failure: BlixardError | undefined;
  readonly reload: () => void;
}

/** @param key identifies the request: another one starts without a value. `revision` only asks for it again */
export function usePolled<T>(
  load: (signal: AbortSignal) => Promise<T>,
  { key, revision = "", intervalMs }: { readonly key: string; readonly revision?: string; readonly intervalMs: number },
): Polled<T> {
  const isVisible = useVisibility();
  const [answer, setAnswer] = useState<{ key: string; value?: T; failure?: BlixardError }>({ key });
  const [reloads, setReloads] = useState(0);
  const latestLoad = useRef(load);
  latestLoad.current = load;
  useEffect(() => {
    if (!isVisible) return undefined;
    const end = new AbortController();
    const poll = async (): Promise<void> => {
      while (!end.signal.aborted) {
        try {
          const value = await latestLoad.current(end.signal);
          if (!end.signal.aborted) setAnswer({ key, value });
        } catch (error) {
          if (!end.signal.aborted)
            setAnswer((last) => ({ ...(last.key === key ? last : { key }), failure: toFailure(error) }));
          // Each attempt would be a line in the audit log.
          if (toFailure(error).code === "PERMISSION_DENIED") return;
        }
        await new Promise((resolve) => setTimeout(resolve, intervalMs));
      }
    };
    void poll();
    return () => end.abort();
  }, [key, revision, intervalMs, isVisible, reloads]);
  const { value, failure } = answer.key === key ? answer : {};
  return { value, failure, reload: useCallback(() => setReloads((count) => count + 1), []) };
}

export function useVisibility(): boolean {
  const [isVisible, setVisible] = useState(!document.hidden);
  useEffect(() => {
    const update = (): void => setVisible(!document.hidden);
    document.addEventListener("visibilitychange", update);
    return () => document.removeEventListener("visibilitychange", update);
  }, []);
  return isVisible;
}
