/**
 * The rules of a backend that keep requests and connections waiting while a program of the service's only VM restarts. Pure.
 *
 * HAProxy queues only for servers that are busy, and answers 503 at once when it has none. So an action in Lua waits for
 * one. The node adds the service to a map before it disables the last server, and removes it after it has enabled the next.
 */
import { LONGEST_HOLD_MS } from "#model/program-restart.ts";
import { type BackendName, HELD_MAP } from "./proxy-names.ts";

/** A request passes this much later at most. A thousand that wait cost little at this pace. */
const POLL_MS = 25;

export const HOLD_SCRIPT = `
core.register_action("await_vm", { "tcp-req", "http-req" }, function(txn)
  local backend = txn.f:be_name()
  for _ = 1, ${LONGEST_HOLD_MS / POLL_MS} do
    if txn.f:nbsrv(backend) > 0 then return end
    core.msleep(${POLL_MS})
  end
end)
`;

export function planHold({ protocol, serviceId, isPatient }: BackendName): readonly string[] {
  if (isPatient === true) return [];
  const action = `lua.await_vm if { nbsrv eq 0 } { str(${serviceId}),map(${HELD_MAP}) -m found }`;
  // A rule for TCP may wait only within this delay. The other rules need no data, so they do not wait for it.
  return protocol === "tcp"
    ? [`tcp-request inspect-delay ${2 * LONGEST_HOLD_MS}`, `tcp-request content ${action}`]
    : [`http-request ${action}`];
}
