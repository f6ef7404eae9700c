/** The port through which a server reaches the receivers of notifiers. `network-messenger.ts` implements it. */
import type { BlixardError } from "#base/errors.ts";
import type { NotifierSpec } from "#gen/api/blixard/v1/notifier_pb.ts";
import type { Notice } from "#gen/store/blixard/store/v1/notifier_pb.ts";
import type { ClusterAddresses } from "#model/network/egress.ts";

export interface Receiver {
  /** It has its secrets. */
  readonly spec: NotifierSpec;
  /** The reach of the spec is judged by these. */
  readonly cluster: ClusterAddresses;
}

export interface Message {
  /** It stays the same in every attempt. */
  readonly id: string;
  readonly clusterName: string;
  readonly notifier: { readonly project: string; readonly name: string };
  /** Several make a summary. A test and a ping have none. */
  readonly notices: readonly Notice[];
  /** Leave out all details, because the receiver has refused the content. */
  readonly isBrief?: boolean;
}

/**
 *   unavailable  the receiver is away or busy
 *   content      it may accept another text
 *   refused      somebody must change the notifier or the receiver
 *   gone         the receiver has asked for no further messages
 */
export type FailureKind = "unavailable" | "content" | "refused" | "gone";

/** No error contains a part of the address. */
export type SendOutcome =
  /** `error`: some recipients of a mail were refused. */
  | { readonly kind: "sent"; readonly error?: BlixardError }
  | { readonly kind: FailureKind; readonly error: BlixardError; readonly retryAfterMs?: number | undefined };

export interface Messenger {
  /** Makes one attempt, which has a time limit. @throws only the reason of `signal` */
  send(receiver: Receiver, message: Message, signal: AbortSignal): Promise<SendOutcome>;
  /**
   * Checks the address without connecting to it. A name that cannot be resolved now passes.
   * @throws BlixardError RECEIVER_REFUSED if it is outside the reach
   */
  checkReach(receiver: Receiver): Promise<void>;
}
