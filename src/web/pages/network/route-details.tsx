/** Leads from a route to its address, its service and its traces, and says what does not work on the nodes. */
import type { Route } from "#gen/api/blixard/v1/route_pb.ts";
import { urlOf } from "#kinds/declared/network/route.ts";
import { serviceKind } from "#kinds/declared/network/service.ts";
import { networkProblemTexts } from "#view/object-texts.ts";
import { objectPath, tracesPath } from "#view/paths.ts";
import { usePolled } from "../data/live-data.ts";
import { Link } from "../parts/link.tsx";
import { Section, Warnings } from "../parts/parts.tsx";
import { Addresses } from "./service-summary.tsx";

/** Every node of the network is asked. */
const INTERVAL_MS = 30_000;
/** The page of the network has all of them. */
const SHOWN_PROBLEMS = 5;

export function RouteDetails({ route: { metadata, spec, status } }: { readonly route: Route }) {
  const name = status?.network ?? "";
  const inspected = usePolled(
    async ({ connections }, call) =>
      name === "" ? [] : networkProblemTexts(await connections.inspectNetwork({ name }, call)),
    { key: name, intervalMs: INTERVAL_MS },
  );
  if (spec === undefined || spec.service === "") return null;
  return (
    <Section title="Requests">
      <Warnings of={inspected.value?.slice(0, SHOWN_PROBLEMS) ?? []} isFailure />
      <Addresses urls={[urlOf(spec, status?.urlPort)]} />
      <p>
        The service <Link href={objectPath(serviceKind, spec.service)}>{spec.service}</Link> has their charts, and says
        which VMs answer them. <Link href={tracesPath("route", metadata?.name ?? "")}>Show their traces</Link>
      </p>
    </Section>
  );
}
