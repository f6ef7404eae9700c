/** An apply may create a service or a VM before a VM with a fixed address. The first one must not get that address. Pure. */
import type { Declaration } from "#gen/api/blixard/v1/apply_pb.ts";
import { reservationOf } from "#kinds/declared/network/network.ts";

export function reserveAddresses(input: {
  readonly project: string | undefined;
  readonly declarations: readonly Declaration[];
}): ReadonlySet<string> {
  const reservations = input.declarations.flatMap(({ project, content }) => {
    const network = content.case === "vm" ? content.value.spec?.network?.kind : undefined;
    if (network?.case !== "private" || network.value.address === undefined) return [];
    return [reservationOf(project || (input.project ?? ""), network.value.network, network.value.address)];
  });
  return new Set(reservations);
}
