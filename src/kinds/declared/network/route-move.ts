/** A route that is moved to another service stays with the old one until a VM of the new one serves. Pure. */
import type { Route, RouteSpec } from "#gen/api/blixard/v1/route_pb.ts";
import type { Service } from "#gen/api/blixard/v1/service_pb.ts";
import { whyNotServing } from "#model/network/service-members.ts";
import type { KindView, ObjectOf } from "../../kind.ts";
import { serviceKind, serviceOf, vmsOf } from "./service.ts";

/** Returns `former` if its service must still get the requests. */
export function planFormer(
  { metadata: { project }, spec }: ObjectOf<Route>,
  former: RouteSpec | undefined,
  view: KindView,
): RouteSpec | undefined {
  function hasServingVm(name: string): boolean {
    const object = view.object(serviceKind, project, name);
    if (object === undefined) return false;
    const service = serviceOf(object);
    return vmsOf(view, service).some((vm) => whyNotServing(service, vm) === "");
  }

  if (former === undefined || former.service === spec.service) return undefined;
  if (former.disabled || spec.disabled || spec.redirect !== "") return undefined;
  // The old service was never meant to answer at another URL.
  if (former.host !== spec.host || former.path !== spec.path) return undefined;
  return hasServingVm(former.service) && !hasServingVm(spec.service) ? former : undefined;
}

/** Returns the route with the service that gets its requests at present, and with the settings that belong to that. */
export function asServed(
  route: ObjectOf<Route>,
  findService: (name: string) => ObjectOf<Service> | undefined,
): ObjectOf<Route> {
  const former = route.assigned?.former;
  if (former === undefined || findService(former.service) === undefined) return route;
  const { service, port, protocol, stripPrefix } = former;
  return { ...route, spec: { ...route.spec, service, port, protocol, stripPrefix } };
}

export function asServedIn(view: KindView, route: ObjectOf<Route>): ObjectOf<Route> {
  return asServed(route, (name) => view.object(serviceKind, route.metadata.project, name));
}
