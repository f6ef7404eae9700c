/** A route that is moved to another service keeps answering. */
import assert from "node:assert/strict";
import { RouteService } from "#gen/api/blixard/v1/route_pb.ts";
import { ServiceService } from "#gen/api/blixard/v1/service_pb.ts";
import { routeKind } from "#kinds/declared/network/route.ts";
import { asServedIn } from "#kinds/declared/network/route-move.ts";
import { startWeb } from "./release-steps.ts";
import { scenario } from "./scene.ts";

scenario("a route stays with its old service until a VM of the new one serves", { nodes: 1 }, async (scene) => {
  const web = await startWeb(scene, { count: 1 });
  const [routes, services] = [scene.client(RouteService), scene.client(ServiceService)];
  const read = () => scene.cluster.view().object(routeKind, "default", "shop") ?? assert.fail();
  const served = (): string => {
    const { service, port } = asServedIn(scene.cluster.view(), read()).spec;
    return `${service}:${port}`;
  };
  const update = (spec: object) => scene.settle(routes.updateRoute({ name: "shop", spec }));
  const spec = { network: "shop", select: ["group=next"], ports: ["81"], check: "http:/healthz" };
  await scene.settle(services.createService({ name: "next", spec }));
  await scene.settle(routes.createRoute({ name: "shop", spec: { host: "shop.test", service: "web", port: 80 } }));

  await update({ service: "next", port: 81, path: "/other" });
  assert.equal(served(), "next:81");
  await update({ service: "web", port: 80 });
  const moved = await update({ service: "next", port: 81 });
  assert.match(routeKind.warnings?.({ ...read(), status: moved.status }).join() ?? "", /service web still gets/);
  await update({ sampling: "5%" });
  await scene.pass(60_000);
  assert.equal(served(), "web:80");

  const { vm } = (await web.groups.getGroup({ name: "web" })).spec ?? {};
  await scene.settle(
    web.groups.createGroup({
      name: "next",
      spec: { count: 1, vm: { image: "small", commandLine: "program=good", network: vm?.network } },
    }),
  );
  await scene.until("the move", () => served() === "next:81");
  assert.equal((await routes.getRoute({ name: "shop" })).status?.servingCount, 1);
  await scene.settle(web.groups.deleteGroup({ name: "next" }));
  await scene.pass(60_000);
  assert.equal(served(), "next:81");
});
