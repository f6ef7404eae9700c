/** An apply leads from any valid set of services and routes to any other. */
import assert from "node:assert/strict";
import { mock, test } from "node:test";
import fc from "fast-check";
import { routeKind } from "#kinds/declared/network/route.ts";
import { serviceKind } from "#kinds/declared/network/service.ts";
import { filesIn, subjectsOf, table } from "./apply-steps.ts";
import { play, type Scene, scenario } from "./scene.ts";

const NETWORK = table("network", "shop");
const service = (name: string, values: object) =>
  table("service", name, { network: "shop", select: "app=web", ...values });
const route = (name: string, values: object) => table("route", name, { host: "shop.test", service: "web", ...values });
const shuffled = <T>(...values: T[]) => fc.shuffledSubarray(values, { minLength: values.length });

/** The files draw on few names and values, so most pairs compete for something. */
const anyFile = fc
  .record({
    network: fc.constantFrom("shop", "shop", "store"),
    services: fc.shuffledSubarray(["a", "b", "c"], { minLength: 1, maxLength: 2 }),
    routes: fc.shuffledSubarray(["x", "y", "z"], { maxLength: 2 }),
    ports: shuffled(81, 82),
    published: shuffled(8080, 8081, undefined),
    places: shuffled({ host: "shop.test" }, { host: "shop.test", path: "/api" }, { host: "www.shop.test" }),
    namesPort: fc.boolean(),
    certificate: fc.constantFrom("old", "new", undefined),
  })
  .map(({ network, services, routes, ports, published, places, namesPort, certificate }) =>
    [
      table("network", network),
      certificate && routes.length > 0
        ? table("certificate", certificate, { hosts: routes.map((_, n) => places[n]?.host) })
        : "",
      // Without routes, their port is free.
      ...services.map((name, n) =>
        service(name, { network, port: ports[n], publish: routes.length + n === 0 ? 80 : published[n] }),
      ),
      ...routes.map((name, n) =>
        route(name, {
          ...places[n],
          certificate,
          service: services[n] ?? services[0],
          port: namesPort ? ports[n % services.length] : undefined,
        }),
      ),
    ].join(""),
  );

/** Returns the URLs and published ports that exist before and after the work, but not all the time. */
async function findGaps({ cluster }: Scene, work: () => Promise<unknown>): Promise<readonly string[]> {
  const list = () =>
    new Set([
      ...cluster
        .view()
        .objects(routeKind)
        .flatMap(({ spec }) => (spec.disabled ? [] : [spec.host + spec.path])),
      ...cluster
        .view()
        .objects(serviceKind)
        .flatMap(({ spec }) => spec.publish),
    ]);
  const before = list();
  let always = before;
  const transact = cluster.store.transact.bind(cluster.store);
  const spy = mock.method(cluster.store, "transact", (...call: Parameters<typeof transact>) => {
    always = always.intersection(list());
    return transact(...call);
  });
  await work();
  spy.mock.restore();
  return [...before.intersection(list()).difference(always)];
}

test("any valid file with routes can follow any other, without a gap", async () => {
  const anyApplies = fc.array(fc.record({ text: anyFile }), {
    minLength: 40,
    maxLength: 40,
  });
  const property = fc.asyncProperty(anyApplies, (applies) =>
    play({ nodes: 1 }, async (scene) => {
      const { call, apply } = filesIn(scene);
      for (const [index, { text }] of applies.entries()) {
        const story = `from\n${applies[index - 1]?.text}to\n${text}`;
        const gaps = await findGaps(scene, () =>
          apply(text).catch((cause: unknown) => Promise.reject(new Error(story, { cause }))),
        );
        const { changes, problems } = await call("diff", text);
        assert.deepEqual([...subjectsOf(changes), ...problems, ...gaps], [], story);
      }
    }),
  );
  await fc.assert(property, { numRuns: 2, endOnFailure: true });
});

scenario("a route serves on while its service gets another port or name", async (scene) => {
  const { apply } = filesIn(scene);
  const file = (name: string, port: unknown) => NETWORK + service(name, { port }) + route("shop", { service: name });
  await apply(file("web", 80));
  assert.deepEqual(await apply(file("web", ["81:8080", "53/udp"])), ["update service web"]);
  assert.deepEqual(await apply(file("app", 80)), ["create service app", "update route shop", "delete service web"]);
});

scenario("a route is enabled although another object has had its port's holder deleted early", async (scene) => {
  const { apply, call } = filesIn(scene);
  await apply(NETWORK + service("old", { port: 80, publish: 80 }));
  const certificate = table("certificate", "shop", { hosts: ["shop.test"] });
  const file = NETWORK + certificate + service("web", { port: 80 }) + route("shop", { certificate: "shop" });
  await apply(file);
  assert.deepEqual(subjectsOf((await call("diff", file)).changes), []);
});

scenario("a route stays with a pruned service until the VMs of the next one are ready", async (scene) => {
  const { apply, call } = filesIn(scene);
  const file = (name: string) =>
    NETWORK + table("vm", `${name}-vm`) + service(name, { port: 80 }) + route("shop", { service: name });
  await apply(file("blue"));
  const { changes } = await call("apply", file("green"));
  assert.deepEqual(subjectsOf(changes.filter(({ done }) => done)), ["create service green", "create vm green-vm"]);
  assert.deepEqual((await apply(file("green"))).slice(2), [
    "update route shop",
    "delete vm blue-vm",
    "delete service blue",
  ]);
});

scenario("many handovers have no gap, and one that is too large for that still succeeds", async (scene) => {
  const { apply } = filesIn(scene);
  const file = (prefix: string, port: number) =>
    NETWORK +
    service("web", { port }) +
    Array.from({ length: 60 }, (_, n) => route(`${prefix}-${n}`, { path: `/${n}`, port })).join("");
  await apply(file("old", 80));
  assert.deepEqual(await findGaps(scene, () => apply(file("new", 80))), []);
  assert.equal((await findGaps(scene, () => apply(file("new", 81)))).length, 60);
});

scenario("a diff finds the conflicts of routes before anything is written", async (scene) => {
  const { apply, call } = filesIn(scene);
  const kept = NETWORK + route("shop", { port: 80 });
  await apply(kept + service("web", { port: 80 }));
  for (const [text, reason] of [
    [service("web", { port: 81 }), /port 80 of service web .* route shop/],
    [service("web", { port: 80, publish: 80 }), /80\/tcp is already used by route shop/],
    [service("web", { port: 80 }) + route("twin", {}), /shop.test\/ is already used by route shop/],
  ] as const)
    assert.match((await call("diff", kept + text)).problems[0]?.message ?? "", reason);
});
