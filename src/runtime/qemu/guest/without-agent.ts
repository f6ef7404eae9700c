/** The channel of a guest whose agent carries no streams. */
import { BlixardError } from "#base/errors.ts";
import type { GuestChannel } from "../../guest-channel.ts";

function refuse(): never {
  throw new BlixardError("GUEST_AGENT_MISSING", "the guest has no agent that runs commands");
}

export const withoutAgent: GuestChannel = {
  run: async () => refuse(),
  files: refuse,
  acceptTelemetry() {},
  figures: async () => refuse(),
  freezeFileSystems: async () => refuse(),
};
