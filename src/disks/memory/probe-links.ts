/** Carries the probes of a simulated relay to the lease servers of other hosts, and their answers back. */
import type { Host } from "#runtime/simulated/host-state.ts";
import type { Ticket } from "../ports.ts";
import type { LeaseOptions, ProbeConnection, ProbeListener } from "../protocol/relay-lease.ts";

export interface ProbeLinks extends Pick<LeaseOptions, "dial" | "knock"> {
  /** Probes wait while a path is cut, and arrive with the first call afterwards. */
  carry(): void;
}

export function createProbeLinks({ reach }: Host): ProbeLinks {
  const links = new Set<{ readonly ticket: Ticket; readonly listener: ProbeListener; openProbes: number }>();

  function stateOf({ host, key }: Ticket): "silent" | "stalled" | "ended" | "answering" {
    // Without other hosts, a copy never falls silent.
    if (reach === undefined) return "answering";
    const other = reach(host);
    if (other === undefined) return "silent";
    const server = other.findServer(key);
    return server === undefined ? "ended" : server.isStalled ? "stalled" : "answering";
  }

  return {
    async dial(ticket, listener): Promise<ProbeConnection> {
      if (stateOf(ticket) !== "answering") throw new Error("there is no answer");
      const link = { ticket, listener, openProbes: 0 };
      links.add(link);
      return { send: () => void link.openProbes++, close: () => void links.delete(link) };
    },
    knock(ticket, onAnswer) {
      if (stateOf(ticket) !== "silent") onAnswer();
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
