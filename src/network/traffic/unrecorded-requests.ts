/**
 * Finds the requests for which HAProxy writes no record. Pure.
 *
 * If a VM closes the connection without an answer, as after a panic, HAProxy 2.6.12 does the same to a client that uses
 * HTTP/2 or has used its connection before. It neither logs that nor counts an error. `body-filter.ts` corrects that, but
 * not for a safe request that HAProxy cannot repeat, such as one whose body has not arrived yet.
 */
import type { StatisticsRow } from "../haproxy/runtime-socket.ts";

/** Returns by how much a column of `show stat` has changed since the last reading. */
export type Changes = (column: string) => number;

/** An attempt that was not repeated was answered, is still open, did not connect, or was given up by its client. */
const EXPLANATIONS = ["req_tot", "scur", "econ", "cli_abrt"];

/**
 * An attempt is in `wredis` if another server came next, and in `wretr` if the same one did. If the server had accepted it,
 * it is in `wretr` once more. `hanafail` has the failed connections, and so tells the two cases apart.
 */
export function retriesOf(server: Changes): number {
  const counted = server("wretr") + server("wredis");
  const unconnected = Math.max(0, Math.min(counted, server("hanafail") - server("econ")));
  return unconnected + Math.ceil((counted - unconnected) / 2);
}

/** Only a server with a check has `hanafail`. The others are used while VMs look dead or move, so mostly connections fail. */
export function withFailedConnections(server: StatisticsRow): StatisticsRow {
  const { hanafail, wretr, wredis, econ } = server;
  return hanafail ? server : { ...server, hanafail: String(Number(wretr) + Number(wredis) + Number(econ)) };
}

/** Returns the total of a backend: its requests that have begun, are not open, and have not ended with a status. */
export function countUnrecorded({ stot, scur, req_tot: ended }: StatisticsRow): number {
  return Number(stot) - Number(scur) - Number(ended) || 0;
}

/**
 * Gives them to the servers with most attempts that nothing explains. Long answers blur that, because they count as
 * both answered and open. So some may be left over.
 */
export function blameServers<Server>(count: number, servers: ReadonlyMap<Server, Changes>) {
  const suspects = Array.from(servers, ([server, changes]) => ({
    server,
    unexplained: EXPLANATIONS.reduce((rest, column) => rest - changes(column), changes("stot") - retriesOf(changes)),
  }));
  const blamed = new Map<Server, number>();
  let left = count;
  for (const { server, unexplained } of suspects.toSorted((one, other) => other.unexplained - one.unexplained)) {
    const share = Math.min(left, unexplained);
    if (share <= 0) break;
    blamed.set(server, share);
    left -= share;
  }
  return { blamed, left };
}

/**
 * Returns how many of a server's open requests have no answer yet. `scur` alone would include WebSockets and downloads.
 * Some requests end in no counter, so the totals would drift: it follows their changes, within what is open.
 */
export function countWaiting(before: number, server: Changes, open: number): number {
  const ended = retriesOf(server) + server("req_tot") + server("econ") + server("cli_abrt");
  return Math.max(0, Math.min(open, before + server("stot") - ended));
}
