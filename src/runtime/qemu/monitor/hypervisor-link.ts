/** Connects to the QEMU of one guest through the guardian: to its monitor, and to the channel of the guest's agent. */
import type { Duplex } from "node:stream";
import type { GuardianClient } from "#guardian/guardian-client.ts";
import { BlixardError } from "#base/errors.ts";
import { connectQmp, type Execute, type QmpClient, type QmpEvent } from "./qmp-client.ts";
import type { ConnectedGuest } from "./stay-connected.ts";

export interface HypervisorLink extends Pick<ConnectedGuest, "disconnect" | "disconnected"> {
  /** Sends a command to the monitor. @throws BlixardError HYPERVISOR_UNRESPONSIVE, HYPERVISOR_FAILED */
  readonly execute: Execute;
  /**
   * @returns whether it was connected before
   * @throws BlixardError GUEST_CHANNEL_UNAVAILABLE, GUARDIAN_UNAVAILABLE, HYPERVISOR_UNRESPONSIVE
   */
  connect(guardian: Pick<GuardianClient, "openChannel">): Promise<boolean>;
}

export interface HypervisorLinkOptions {
  readonly instanceId: string;
  /** Identifies requests of this daemon. */
  readonly session: string;
  readonly onEvent: (event: QmpEvent) => void;
  /** Called with each new connection to the agent's channel. */
  readonly onAgentChannel: (stream: Duplex) => void;
}

export function createHypervisorLink(options: HypervisorLinkOptions): HypervisorLink {
  const { instanceId, session, onEvent, onAgentChannel } = options;
  let channels: Awaited<ReturnType<typeof openChannels>> | undefined;
  let monitor: QmpClient | undefined;

  return {
    async execute(command, args) {
      if (monitor === undefined) throw new BlixardError("HYPERVISOR_UNRESPONSIVE", "the hypervisor cannot be reached");
      return monitor.execute(command, args);
    },
    async connect(guardian) {
      channels = await openChannels(guardian, instanceId);
      const wasConnected = monitor !== undefined;
      onAgentChannel(channels.agent);
      monitor = await connectQmp({ stream: channels.monitor, session, onEvent });
      return wasConnected;
    },
    disconnect() {
      channels?.monitor.destroy();
      channels?.agent.destroy();
    },
    get disconnected() {
      return channels?.closed ?? Promise.resolve();
    },
  };
}

/** Leaves none of them open if one cannot be opened. */
async function openChannels(guardian: Pick<GuardianClient, "openChannel">, instanceId: string) {
  const opening = [guardian.openChannel(instanceId, "qmp"), guardian.openChannel(instanceId, "agent")] as const;
  try {
    const [monitor, agent] = await Promise.all(opening);
    const closed = new Promise<void>((resolve) => {
      for (const channel of [monitor, agent]) channel.once("close", () => resolve());
    });
    return { monitor, agent, closed };
  } catch (error) {
    for (const channel of opening) channel.then((stream) => stream.destroy()).catch(() => undefined);
    throw error;
  }
}
