/** The receivers of notifiers. They are outside the cluster, so every daemon that runs can reach them. */
import type { Clock } from "#base/clock.ts";
import type { Message, Messenger, SendOutcome } from "#notifier/messenger.ts";

export interface Attempt {
  readonly nodeId: string;
  readonly message: Message;
  readonly timeMs: number;
  readonly outcome: SendOutcome;
}

export interface SimulatedReceivers {
  readonly attempts: Attempt[];
  answer: (message: Message) => SendOutcome;
}

const WAY_MS = 50;

export function createSimulatedMessenger(receivers: SimulatedReceivers, nodeId: string, clock: Clock): Messenger {
  return {
    checkReach: async () => undefined,
    async send(_receiver, message, signal) {
      await clock.delay(WAY_MS, signal);
      const outcome = receivers.answer(message);
      receivers.attempts.push({ nodeId, message, timeMs: clock.now(), outcome });
      await clock.delay(WAY_MS, signal);
      return outcome;
    },
  };
}
