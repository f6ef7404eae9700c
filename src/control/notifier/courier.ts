/**
 * Delivers the notices of one notifier, the most urgent first, at the pace that its service allows, until the receiver takes them.
 *
 * A notice leaves the outbox only after it was sent. So a server that dies between the two makes the next one repeat it,
 * with the same ID. The opposite order would lose messages.
 */
import { durationMs } from "@bufbuild/protobuf/wkt";
import type { Clock } from "#base/clock.ts";
import { createSlots } from "#base/slots.ts";
import { createTokenBucket, type TokenBucket } from "#base/token-bucket.ts";
import { type Backoff, backoffMs } from "#base/waiting.ts";
import type { WakeSignal } from "#base/wake-signal.ts";
import type { Notice } from "#gen/store/blixard/store/v1/notifier_pb.ts";
import { notifierAttempts } from "#gen/telemetry/metrics.ts";
import { clusterAddressesIn } from "#kinds/declared/network/network-members.ts";
import { notifierKind, type StoredNotifier } from "#kinds/declared/notifier.ts";
import { DEFAULT_PING_MS, formatOf, messageGapsMs } from "#model/notifier.ts";
import type { FailureKind, Message, Messenger, SendOutcome } from "#notifier/messenger.ts";
import type { StoreView } from "#store/cache/store-view.ts";
import type { Telemetry } from "#telemetry/port.ts";
import { inOrderOfUrgency, isOfClusterFailure } from "./shares.ts";

export interface CourierOptions {
  readonly messenger: Messenger;
  readonly view: () => StoreView;
  readonly clock: Clock;
  readonly random: () => number;
  readonly telemetry: Pick<Telemetry, "metrics" | "logger">;
}

export interface Outbox {
  readonly notifierId: string;
  /** Wake it after a change of the notices or of the notifier. */
  readonly wake: WakeSignal;
  waiting(): readonly Notice[];
  /** Records an attempt. If it has succeeded, its notices stop waiting. The next attempt follows after this. */
  record(notices: readonly Notice[], outcome: SendOutcome): Promise<void>;
}

export type Courier = ReturnType<typeof createCourier>;

const HOUR_MS = 3_600_000;
const RETRIES: Readonly<Record<FailureKind, Backoff>> = {
  unavailable: { initialMs: 2_000, maximumMs: 60_000 },
  content: { initialMs: 2_000, maximumMs: 5 * 60_000 },
  refused: { initialMs: 10_000, maximumMs: 5 * 60_000 },
  gone: { initialMs: 24 * HOUR_MS, maximumMs: 24 * HOUR_MS },
};
const LONGEST_RETRY_AFTER_MS = 24 * HOUR_MS;
/** People get this many messages at once, and then one summary in a minute. The cluster's failures count separately. */
const FOR_PEOPLE = { burst: 10, perSecond: 1 / 60 };
/** A summary replaces more than `above` messages. Its `maximum` of headlines fits into a message of every service. */
const SUMMARY = { above: 5, maximum: 18 };
const MAXIMUM_CONNECTIONS = 64;

interface Lane {
  readonly attention: TokenBucket;
  /** Summaries go on until none of its notices waits. */
  isCatchingUp: boolean;
}

function createLane(clock: Clock): Lane {
  const attention = createTokenBucket(FOR_PEOPLE.burst, FOR_PEOPLE.perSecond, () => clock.monotonicMs());
  return { attention, isCatchingUp: false };
}

export function createCourier({ messenger, view, clock, random, telemetry }: CourierOptions) {
  const connections = createSlots(MAXIMUM_CONNECTIONS);
  const attempts = {
    sent: telemetry.metrics.bind(notifierAttempts, { "blixard.notifier.result": "sent" }),
    failed: telemetry.metrics.bind(notifierAttempts, { "blixard.notifier.result": "failed" }),
  };

  /** Makes one attempt. @throws only the reason of `signal` */
  async function send(
    { metadata: { project, name }, spec }: StoredNotifier,
    content: Pick<Message, "id" | "notices" | "isBrief">,
    signal: AbortSignal,
  ): Promise<SendOutcome> {
    const message = { ...content, clusterName: view().cluster?.name ?? "blixard", notifier: { project, name } };
    const work = () => messenger.send({ spec, cluster: clusterAddressesIn(view()) }, message, signal);
    const outcome = await connections.run(signal, work, project);
    attempts[outcome.kind === "sent" ? "sent" : "failed"].add(1);
    return outcome;
  }

  /** Resolves when `signal` is aborted, or the notifier is gone. @throws errors of the outbox; the reason of `signal` */
  async function deliver(outbox: Outbox, signal: AbortSignal): Promise<void> {
    const find = () => (signal.aborted ? undefined : view().objectById(notifierKind, outbox.notifierId));
    const [urgent, usual] = [createLane(clock), createLane(clock)];
    let failures = 0;
    let isBrief = false;
    for (let notifier = find(); notifier !== undefined; notifier = find()) {
      const { spec, metadata } = notifier;
      const format = formatOf(spec);
      const isForPeople = format !== "webhook" && format !== "ping";
      const all = format === "ping" ? [] : inOrderOfUrgency(outbox.waiting());
      const urgentCount = all.findLastIndex(isOfClusterFailure) + 1;
      const [lane, waiting] = urgentCount > 0 ? [urgent, all.slice(0, urgentCount)] : [usual, all];
      if (urgentCount === 0) urgent.isCatchingUp = false;
      if (waiting.length === 0 && format !== "ping") {
        usual.isCatchingUp = false;
        await outbox.wake.wait(signal);
        continue;
      }
      const restMs = isForPeople ? Math.ceil(lane.attention.waitMs()) : 0;
      if (restMs > 0) {
        lane.isCatchingUp = true;
        await outbox.wake.wait(signal, clock.monotonicMs() + restMs);
        continue;
      }
      const isSummary: boolean = isForPeople && (lane.isCatchingUp || waiting.length > SUMMARY.above);
      const notices = waiting.slice(0, isSummary ? SUMMARY.maximum : 1);
      const id = `${notices[0]?.id ?? ""}${notices.length > 1 ? `-${notices.length}` : ""}`;
      const outcome = await send(notifier, { id, notices, isBrief }, signal);
      await outbox.record(notices, outcome);

      let delayMs = format === "ping" ? (spec.every ? durationMs(spec.every) : DEFAULT_PING_MS) : messageGapsMs[format];
      if (outcome.kind === "sent") {
        [failures, isBrief] = [0, false];
        if (isForPeople) lane.attention.charge(1);
        lane.isCatchingUp = isSummary;
      } else {
        const text = `notifier ${metadata.name} cannot deliver; retrying`;
        if (failures === 0) telemetry.logger.warn(text, { "blixard.project.name": metadata.project }, outcome.error);
        // The full text gets its turn again, because the cause may be a wrong setting.
        isBrief = outcome.kind === "content" && !isBrief;
        const retryMs = backoffMs(failures++, RETRIES[outcome.kind], random);
        // A late ping raises a false alarm.
        delayMs = format === "ping" ? Math.min(delayMs, retryMs) : Math.max(delayMs, retryMs);
        delayMs = Math.max(delayMs, Math.min(outcome.retryAfterMs ?? 0, LONGEST_RETRY_AFTER_MS));
      }
      // New settings are tried at once.
      const untilMs = clock.monotonicMs() + delayMs;
      while (clock.monotonicMs() < untilMs && find()?.spec === spec) await outbox.wake.wait(signal, untilMs);
    }
  }

  return { send, deliver };
}
