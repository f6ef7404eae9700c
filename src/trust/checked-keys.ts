/**
 * Identifies the callers of a node. A server looks each key up in its store. Other nodes ask a server about each key that
 * they see. Heartbeats show when users or keys have changed; they then ask about all keys again, in one request. Both
 * remember the answers, so open connections outlive a change of the node's role.
 *
 *   first seen ─► being checked ─┬─► accepted with a role, or refused ◄─► checked again after a change
 *                                └─► no server answers: unchecked ─► asked again every second
 *
 * Answers never expire, so known callers keep their access while no server answers. They are not stored, because a
 * node accepts connections only after it has registered with a server.
 *
 * A list of all valid keys would be large, and late for a node that has just joined. A list of removed keys would miss
 * those that a restored store has forgotten. A key that no server has checked gets nothing, because it may have been
 * removed.
 */
import { isDeepStrictEqual } from "node:util";
import { accessLimits, type KeyAccess } from "#model/access/access.ts";
import type { Clock } from "#base/clock.ts";
import { BlixardError } from "#base/errors.ts";
import type { Repetition, Tasks } from "#base/tasks.ts";
import {
  type CertificateHolder,
  type CertificatePolicy,
  type PresentedKey,
  principalOf,
  readPresentedKey,
} from "./certificate-holder.ts";

export interface KeyAnswers {
  /** The roles are in the order of the keys. Undefined: the key is refused. */
  readonly roles: readonly (KeyAccess | undefined)[];
  /** The server's revision of users and keys. */
  readonly accessRevision: bigint;
}

export interface CheckedKeysOptions extends CertificatePolicy {
  readonly clock: Clock;
  readonly tasks: Tasks;
  /** Undefined while this node has no store. */
  readonly lookUp?: (key: PresentedKey) => Answer | undefined;
  /** Must end within a few seconds, because calls wait for it. Undefined: no server has answered. */
  readonly ask: (keys: readonly PresentedKey[], signal: AbortSignal) => Promise<KeyAnswers | undefined>;
  /** Default `accessLimits.checkedKeys`. */
  readonly maximumKeys?: number;
}

export interface CheckedKeys extends Pick<Repetition, "start" | "stop"> {
  /** @throws BlixardError CERTIFICATE_INVALID */
  readonly identify: (certificate: Buffer) => CertificateHolder;
  /** Call this with the revision of each confirmed heartbeat. */
  follow(accessRevision: bigint): void;
  /** Calls back when a caller may have lost access, also because a certificate has expired. */
  readonly onChanged: (listener: () => void) => void;
  /** Call this when `lookUp` may give other answers. */
  readonly announceChange: () => void;
}

interface Answer {
  readonly role: KeyAccess | undefined;
  readonly accessRevision: bigint;
}

interface Entry {
  readonly key: PresentedKey;
  answer: Answer | undefined;
  awaitedCheck: Promise<void> | undefined;
}

const INTERVAL_MS = 1_000;
/** A node stops counting as a server without a change of the revision. There are few of them. */
const SERVER_CHECK_MS = 60_000;

/** Remembers the answer for each key, and asks servers for those that are missing or old. */
function createAnswers(options: CheckedKeysOptions, stopping: AbortSignal) {
  const { tasks, ask, lookUp, maximumKeys = accessLimits.checkedKeys } = options;
  /** The oldest comes first. */
  const entries = new Map<string, Entry>();
  const listeners: (() => void)[] = [];

  function entryOf(key: PresentedKey): Entry {
    const id = `${describeOwner(key)} ${key.fingerprint}`;
    const known = entries.get(id);
    const answer = lookUp?.(key);
    if (known !== undefined) {
      // The open calls of a former server must end, also if a new call is the first to notice.
      if (known.answer?.role === "server" && answer?.role === "node") queueMicrotask(announceChange);
      known.answer = answer ?? known.answer;
      return known;
    }
    if (entries.size >= maximumKeys) entries.delete(leastNeeded(entries));
    const entry: Entry = { key, answer, awaitedCheck: undefined };
    entries.set(id, entry);
    if (answer === undefined) checkNow(entry);
    return entry;
  }

  function checkNow(entry: Entry): void {
    entry.awaitedCheck ??= tasks.run({ name: "key_checks" }, () =>
      check([entry], entry.answer?.accessRevision).finally(() => (entry.awaitedCheck = undefined)),
    ).ended;
  }

  /** Calls do not wait for these checks. */
  function checkServers(): void {
    for (const entry of entries.values()) {
      if (entry.answer?.role !== "server") continue;
      const own = lookUp?.(entry.key);
      if (own === undefined) tasks.run({ name: "key_checks" }, () => check([entry], entry.answer?.accessRevision));
      else if (own.role !== "server") announceChange();
    }
  }

  async function checkDue(wanted: bigint | undefined): Promise<void> {
    const due = [...entries.values()].filter((entry) => isDue(entry, wanted));
    if (due.length > 0) await check(due, wanted);
  }

  async function check(asked: readonly Entry[], wanted: bigint | undefined): Promise<void> {
    const answers = await ask(
      asked.map(({ key }) => key),
      stopping,
    );
    if (answers === undefined) return;
    const { roles, accessRevision } = answers;
    // A server that lags behind must not let a removed node in again.
    const isCurrent = wanted !== undefined && accessRevision >= wanted;
    let hasChanged = false;
    for (const [index, entry] of asked.entries()) {
      if (entry.answer !== undefined && !isCurrent) continue;
      const role = roles[index];
      hasChanged ||= entry.answer === undefined ? role === undefined : !isDeepStrictEqual(role, entry.answer.role);
      entry.answer = { role, accessRevision };
    }
    if (hasChanged) announceChange();
  }

  function announceChange(): void {
    for (const entry of entries.values()) entry.answer = lookUp?.(entry.key) ?? entry.answer;
    for (const listener of listeners) listener();
  }

  const onChanged = (listener: () => void): void => void listeners.push(listener);
  return { entryOf, checkNow, checkServers, checkDue, announceChange, onChanged };
}

export function createCheckedKeys(options: CheckedKeysOptions): CheckedKeys {
  const { clock, tasks, lookUp } = options;
  const stopping = new AbortController();
  const { entryOf, checkNow, announceChange, ...answers } = createAnswers(options, stopping.signal);
  /** The revision of a heartbeat since the last pass. */
  let confirmed: bigint | undefined;
  /** The first end of a certificate that is in use. Listeners check their callers again, and so find the next one. */
  let nextExpiryMs = Infinity;
  let serversCheckedMs = clock.monotonicMs();

  const repetition = tasks.repeat({ name: "key_checks", clock, backoff: INTERVAL_MS }, async () => {
    if (clock.monotonicMs() - serversCheckedMs >= SERVER_CHECK_MS) {
      serversCheckedMs = clock.monotonicMs();
      answers.checkServers();
    }
    const wanted = confirmed;
    confirmed = undefined;
    await answers.checkDue(wanted);
    return INTERVAL_MS;
  });

  // This runs apart from the checks, which may wait for servers.
  const expiries = tasks.repeat({ name: "key_checks", clock }, async () => {
    if (clock.now() <= nextExpiryMs) return INTERVAL_MS;
    nextExpiryMs = Infinity;
    announceChange();
    return INTERVAL_MS;
  });

  return {
    start() {
      repetition.start();
      expiries.start();
    },
    async stop() {
      stopping.abort();
      await Promise.all([repetition.stop(), expiries.stop()]);
    },
    identify(certificate) {
      const currentKey = readPresentedKey(certificate, options);
      const presented = currentKey();
      const { identity } = presented;
      return {
        principal() {
          const { answer } = entryOf(currentKey());
          nextExpiryMs = Math.min(nextExpiryMs, presented.expireTimeMs);
          if (answer === undefined) throw unchecked(presented);
          return principalOf(identity, answer.role);
        },
        pendingCheck(asServer = false) {
          const entry = entryOf(presented);
          if (asServer && entry.answer?.role === "node" && lookUp?.(presented) === undefined) checkNow(entry);
          return asServer || entry.answer === undefined ? entry.awaitedCheck : undefined;
        },
        uncheckedNodeId: () =>
          identity.kind === "node" && entryOf(currentKey()).answer === undefined ? identity.nodeId : undefined,
      };
    },
    follow(accessRevision) {
      confirmed = accessRevision;
    },
    announceChange,
    onChanged: answers.onChanged,
  };
}

/** Revisions are compared for equality, because they decrease when a snapshot is restored. */
function isDue({ answer, awaitedCheck }: Entry, confirmed: bigint | undefined): boolean {
  if (answer === undefined) return awaitedCheck === undefined;
  return confirmed !== undefined && answer.accessRevision !== confirmed;
}

/** Keys of accepted nodes stay longest, because guests depend on their connections. */
function leastNeeded(entries: ReadonlyMap<string, Entry>): string {
  const other = entries.entries().find(([, { answer }]) => typeof answer?.role !== "string");
  return other?.[0] ?? entries.keys().next().value ?? "";
}

function describeOwner({ identity }: PresentedKey): string {
  return identity.kind === "node" ? `node ${identity.nodeId}` : `user ${identity.name}`;
}

function unchecked(key: PresentedKey): BlixardError {
  const message = `this node cannot check the certificate of ${describeOwner(key)}, because no server answers`;
  return new BlixardError("NODE_UNREACHABLE", message, {
    hint: "Check that this node can reach a server, and try again.",
  });
}
