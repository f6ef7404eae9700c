/** The parts of a server for notifiers. By default, no name is resolved and nothing is sent. */
import { randomUUID } from "node:crypto";
import { type CourierOptions, createCourier } from "#control/notifier/courier.ts";
import { createNotifierRequests } from "#control/notifier/notifier-requests.ts";
import type { Messenger } from "#notifier/messenger.ts";
import type { WatchCache } from "#store/cache/watch-cache.ts";

export interface NotifierFixtureOptions {
  readonly messenger?: Messenger;
}

const noMessenger: Messenger = { send: async () => ({ kind: "sent" }), checkReach: async () => undefined };

export function notifierRequests(
  parts: Pick<CourierOptions, "clock" | "telemetry"> & { readonly cache: WatchCache },
  { messenger = noMessenger }: NotifierFixtureOptions,
) {
  const sending = { ...parts, messenger, view: () => parts.cache.snapshot(), random: () => 0.5 };
  return createNotifierRequests({ ...sending, courier: createCourier(sending), newId: randomUUID });
}
