/** Carries the probes of a simulated relay to the lease servers of other hosts, and their answers back. */
import type { Host } from "#runtime/simulated/host-state.ts";
import type { ServerTicket } from "../ports.ts";
import type { LeaseOptions, ProbeConnection, ProbeListener } from "../protocol/relay-lease.ts";

export interface ProbeLinks extends Pick<LeaseOptions, "dial" | "knock"> {
  /** Probes wait while a path is cut, and arrive with the first call afterwards. */
  carry(): void;
  /** The relay has ended. */
  close(): void;
}

interface Link extends ProbeConnection {
  readonly ticket: ServerTicket;
  readonly listener: ProbeListener;
  openProbes: number;
}

export function createProbeLinks({ reach }: Host): ProbeLinks {
  const links = new Set<Link>();

  function stateOf({ host, key }: ServerTicket): "silent" | "stalled" | "ended" | "answering" {
    // Without other hosts, a copy never falls silent.
    if (reach === undefined) return "answering";
    const other = reach(host);
    if (other === undefined) return "silent";
    const server = other.findServer(key);
    return server?.hasEnded !== false ? "ended" : server.isStalled ? "stalled" : "answering";
  }

  return {
    async dial(ticket, listener): Promise<ProbeConnection> {
      if (stateOf(ticket) !== "answering") throw new Error("there is no answer");
      const leave = reach?.(ticket.host)?.findServer(ticket.key)?.connect();
      const link: Link = {
        ticket,
        listener,
        openProbes: 0,
        send: () => void link.openProbes++,
        close: () => void (links.delete(link) && stateOf(ticket) !== "silent" && leave?.()),
      };
      links.add(link);
      return link;
    },
    knock(ticket, onAnswer) {
      if (stateOf(ticket) !== "silent") onAnswer();
    },
    close() {
      for (const link of links) link.close();
    },
    carry() {
      for (const link of links) {
        if (link.openProbes === 0) continue;
        const state = stateOf(link.ticket);
        if (state === "ended" && links.delete(link)) link.listener.onClosed();
        if (state === "answering") for (; link.openProbes > 0; link.openProbes--) link.listener.onAnswer();
      }
    },
  };
}
