/** Decides for whom and for how long a VM of this node waits before it stops. Pure. */
import { entrancesOf } from "#model/network/egress.ts";
import type { DrainPlan } from "../network-plane.ts";
import type { NetworkState } from "./network-state.ts";

export function planMemberDrain(state: NetworkState, vmId: string): DrainPlan | undefined {
  const member = state.member(vmId);
  const view = member && state.view(member.networkId);
  if (view === undefined || member?.nodeId !== view.nodeId) return undefined;
  const { services, routes, members, neighbors } = view;
  const timeoutMs = state.drainTimeoutOf(member);
  if (timeoutMs === 0) return undefined;
  const isEverywhere = routes.size > 0 || services.values().some((service) => entrancesOf(service).length > 0);
  const nodeIds = isEverywhere ? neighbors.keys() : [...members.values()].flatMap(({ nodeId }) => nodeId ?? []);
  return { timeoutMs, nodeIds: new Set(nodeIds) };
}
