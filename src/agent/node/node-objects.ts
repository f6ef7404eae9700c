/** The objects that this node needs, as the servers deliver them. Without a server, the last ones stay valid. */
import { fromBinary, type Message } from "@bufbuild/protobuf";
import type { GenMessage } from "@bufbuild/protobuf/codegenv2";
import type { Clock } from "#base/clock.ts";
import type { Repetition, Tasks } from "#base/tasks.ts";
import { backoffMs } from "#base/waiting.ts";
import { createWakeSignal, type WakeSignal } from "#base/wake-signal.ts";
import { allKinds, derivedKinds } from "#kinds/all-kinds.ts";
import { type DeliveredObject, isSameValue, keyOf, type ObjectUpdate } from "#kinds/delivered-object.ts";
import type { KindMessage, ObjectOf } from "#kinds/kind.ts";
import type { ControlPlane } from "../control-plane.ts";

/** A kind or a derived kind. */
interface DeliveredKind<T extends Message = Message> {
  readonly name: string;
  readonly schema: GenMessage<T>;
}

type Delivered<T extends Message> = "metadata" extends keyof T ? ObjectOf<T & KindMessage> : T;

export interface ObjectChange<T = Message> {
  readonly kind: string;
  readonly id: string;
  /** The object as the subscriber last saw it. Undefined: it is new. */
  readonly before: T | undefined;
  /** Undefined: it was deleted, or this node no longer needs it. */
  readonly after: T | undefined;
}

export interface NodeObjects extends Repetition {
  /** Returns the objects by ID. Empty until a server has answered. */
  list<T extends Message>(kind: DeliveredKind<T>): ReadonlyMap<string, Delivered<T>>;
  /**
   * Yields all objects as soon as a server has answered, even if there are none, and then what changes. A slow
   * subscriber misses only intermediate states. A new connection yields only real differences.
   */
  subscribe(signal: AbortSignal): AsyncIterable<readonly ObjectChange[]>;
}

export interface NodeObjectsOptions {
  readonly controlPlane: Pick<ControlPlane, "watchObjects">;
  readonly clock: Clock;
  /** Returns a number between 0 (inclusive) and 1. */
  readonly random: () => number;
  readonly tasks: Tasks;
  /** Default: all. */
  readonly kinds?: readonly DeliveredKind[];
}

const RETRY = { initialMs: 100, maximumMs: 2000 };

export function changesOf<T extends Message>(
  kind: DeliveredKind<T>,
  changes: readonly ObjectChange[],
): readonly ObjectChange<Delivered<T>>[] {
  return changes.filter((change) => change.kind === kind.name) as ObjectChange<Delivered<T>>[];
}

export function followObjects(options: NodeObjectsOptions): NodeObjects {
  const { controlPlane, clock, random, tasks, kinds = [...allKinds, ...derivedKinds] } = options;
  const received = new Map<string, DeliveredObject>();
  const tables = new Map(kinds.map(({ name, schema }) => [name, { schema, messages: new Map<string, Message>() }]));
  const subscribers = new Set<{ readonly pending: Map<string, ObjectChange>; readonly wake: WakeSignal }>();
  let isSynced = false;

  function apply({ isSnapshot, objects }: ObjectUpdate): void {
    const named = new Set(objects.map(keyOf));
    const gone = isSnapshot ? [...received].filter(([key]) => !named.has(key)) : [];
    for (const [, object] of gone) set({ ...object, value: undefined });
    for (const object of objects) set(object);
    isSynced = true;
    for (const { wake } of subscribers) wake.wake();
  }

  function set(object: DeliveredObject): void {
    const { kind, id, value } = object;
    const key = keyOf(object);
    const table = tables.get(kind);
    // A newer release may have more kinds.
    if (table === undefined || isSameValue(received.get(key)?.value, value)) return;
    const before = table.messages.get(id);
    const after = value && fromBinary(table.schema, value);
    if (after === undefined) {
      received.delete(key);
      table.messages.delete(id);
    } else {
      received.set(key, object);
      table.messages.set(id, after);
    }
    for (const { pending } of subscribers) {
      const change = { ...(pending.get(key) ?? { kind, id, before }), after };
      if (change.before === change.after) pending.delete(key);
      else pending.set(key, change);
    }
  }

  async function* subscribe(signal: AbortSignal): AsyncGenerator<readonly ObjectChange[]> {
    const existing = received.entries().map(([key, { kind, id }]) => {
      return [key, { kind, id, before: undefined, after: tables.get(kind)?.messages.get(id) }] as const;
    });
    const subscriber = { pending: new Map<string, ObjectChange>(existing), wake: createWakeSignal(clock) };
    subscribers.add(subscriber);
    try {
      for (let isFirst = true; !signal.aborted; await subscriber.wake.wait(signal)) {
        if (!isSynced || (subscriber.pending.size === 0 && !isFirst)) continue;
        const changes = [...subscriber.pending.values()];
        subscriber.pending.clear();
        isFirst = false;
        yield changes;
      }
    } finally {
      subscribers.delete(subscriber);
    }
  }

  // No warning: heartbeats report problems with servers.
  const following = tasks.repeat({ name: "objects", clock, backoff: RETRY, random }, async (signal, onProgress) => {
    for await (const update of controlPlane.watchObjects(signal)) {
      apply(update);
      onProgress();
    }
    return backoffMs(0, RETRY, random);
  });

  return {
    ...following,
    list: <T extends Message>({ name }: DeliveredKind<T>) =>
      (tables.get(name)?.messages ?? new Map()) as ReadonlyMap<string, Delivered<T>>,
    subscribe,
  };
}
