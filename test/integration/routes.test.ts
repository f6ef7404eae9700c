/** Routes, and the ports of services, through the commands and a server. */
import assert from "node:assert/strict";
import { connect } from "node:net";
import { describe, test, type TestContext } from "node:test";
import { createClient } from "@connectrpc/connect";
import { createGrpcTransport, Http2SessionManager } from "@connectrpc/connect-node";
import { ExplainService } from "#gen/api/blixard/v1/explain_pb.ts";
import { createNodeNetworks } from "#agent/node/node-networks.ts";
import { followObjects } from "#agent/node/node-objects.ts";
import { createObjectDelivery } from "#control/objects/object-delivery.ts";
import { networkKind } from "#kinds/declared/network/network.ts";
import { serviceKind, serviceOf } from "#kinds/declared/network/service.ts";
import type { RouteRedirect } from "#model/network/network.ts";
import type { NetworkChange } from "#network/network-plane.ts";
import { applyChanges, createNetworkState } from "#network/plan/network-state.ts";
import { createSimulatedPlane } from "#network/simulated-plane.ts";
import { createSystemClock } from "#telemetry/system-clock.ts";
import { type ApiFixture, startApi } from "#test/support/api-server.ts";
import { commandsAt, prepareShop, registerNode } from "#test/support/network-api.ts";
import { waitFor } from "#test/support/wait-for.ts";

const service = (name: string, options: string) => `service create ${name} --network shop --select app=web ${options}`;
const route = (name: string, options: string) => `route create ${name} --service web --host ${options}`;
const RIVAL = "--project rival";

/** The projects default and rival each have a service web. */
async function prepareProjects(context: TestContext) {
  const scene = await prepareShop(context);
  const web = service("web", "--port 80:8080 --port 81");
  for (const line of [web, "project create rival", `network create shop ${RIVAL}`, `${web} ${RIVAL}`])
    await scene.succeed(line);
  return scene;
}

function explainClientOf(context: TestContext, api: ApiFixture) {
  const createConnection = () => connect(api.addresses.unix);
  const sessionManager = new Http2SessionManager("http://localhost", {}, { createConnection });
  context.after(() => sessionManager.abort());
  return createClient(ExplainService, createGrpcTransport({ baseUrl: "http://localhost", sessionManager }));
}

describe("a service", () => {
  test("has a summary with the addresses of its own project, which come in pages", async (context) => {
    const { api, succeed } = await prepareProjects(context);
    await succeed(route("shop", "shop.test --path /api"));
    await succeed(route("off", "off.test --disabled"));
    await succeed("service update web --publish 0.0.0.0:8088:80");
    const { summarizeServices } = explainClientOf(context, api);
    const first = await summarizeServices({ allProjects: true, pageSize: 1 });
    const second = await summarizeServices({ allProjects: true, pageSize: 1, pageToken: first.nextPageToken });
    assert.deepEqual(
      [...first.services, ...second.services].map(({ project, urls, routes, servingCount, lastRelease }) => [
        project,
        urls,
        routes,
        servingCount,
        lastRelease?.name,
      ]),
      [
        ["default", ["http://shop.test/api", "0.0.0.0:8088"], ["off", "shop"], 1, "web-1"],
        ["rival", [], [], 0, undefined],
      ],
    );
    assert.equal(second.nextPageToken, "");
  });

  test("has several ports, of which it publishes some, and a check of its own port", async (context) => {
    const { api, succeed } = await prepareShop(context);
    const stored = (name: string) =>
      serviceOf(api.cache.snapshot().object(serviceKind, "default", name) ?? assert.fail());
    await succeed(
      service(
        "many",
        "--port 53/udp --port 80:8080 --port 53 --publish 0.0.0.0:53/udp --publish 88:80 --check https:/up --check-host Shop.Test",
      ),
    );
    assert.deepEqual(stored("many").ports, [
      { protocol: "udp", port: 53, targetPort: 53, published: { hostAddress: "0.0.0.0", hostPort: 53 } },
      { protocol: "tcp", port: 80, targetPort: 8080, published: { hostAddress: "127.0.0.1", hostPort: 88 } },
      { protocol: "tcp", port: 53, targetPort: 53, published: undefined },
    ]);
    assert.deepEqual(stored("many").check, { kind: "https", port: 8080, path: "/up", host: "shop.test" });
    await succeed(service("one", "--port 80 --target-port 8080 --publish 88 --protocol udp"));
    await succeed("service update one --port 81 --check grpc:shop.Cart --check-port 9000");
    assert.deepEqual(stored("one").ports, [
      { protocol: "udp", port: 81, targetPort: 8080, published: { hostAddress: "127.0.0.1", hostPort: 88 } },
    ]);
    assert.deepEqual(stored("one").check, { kind: "grpc", port: 9000, service: "shop.Cart", host: undefined });
    await succeed("service update one --check-timeout 5s");
    assert.equal(stored("one").check?.timeoutMs, 5_000);
  });

  test("is refused if its ports are unclear or contradict each other", async (context) => {
    const { fail } = await prepareShop(context);
    for (const [options, reason] of [
      ["--port 80:0", /"80:0" is not a port/],
      ["--port 80 --port 80:81/tcp", /port 80 is used twice/],
      ["--port 80 --port 81 --target-port 82", /only for a service with one plain port/],
      ["--port 80 --port 81 --publish 88", /names no port of the service[^]*88:80 or 88:81/],
      ["--port 80 --publish 88/udp", /names no port of the service/],
      ["--port 80 --publish 88 --publish 89", /service's port 80 is used twice/],
      ["--port 80 --port 81 --publish 88:80 --publish 0.0.0.0:88:81", /nodes' port 88 is used twice/],
      ["--port 80 --port 81 --publish 81:80 --address 192.0.2.50", /address's port 81 is used twice/],
      ["--port 53/udp --proxy-protocol", /needs a TCP port/],
      ["--port 80 --check-timeout 5s", /has no check/],
      ["--port 80 --check tcp --check-host shop.test", /only checks with HTTP/],
      ["--port 80 --check http:/ --check-host %[src]", /is not a host name/],
    ] as const)
      assert.match(await fail(service("web", options)), reason);
  });

  test("shares a floating address in its project, at other ports", async (context) => {
    const { succeed, fail } = await prepareProjects(context);
    const at = "--address 192.0.2.50";
    await succeed(service("mail", `--port 25 ${at}`));
    await succeed(service("names", `--port 25/udp ${at}`));
    await succeed(route("shop", `shop.test ${at}`));
    assert.match(await fail(service("more", `--port 25 ${at}`)), /25\/tcp is already used by service mail/);
    assert.match(await fail(service("more", `--port 80 ${at}`)), /80\/tcp is already used by route shop/);
    for (const holder of ["service delete mail", "service delete names", "route delete shop"]) {
      assert.match(await fail(service("more", `--port 26 ${at} ${RIVAL}`)), /address 192.0.2.50 is already used \(/);
      await succeed(holder);
    }
    await succeed(service("more", `--port 26 ${at} ${RIVAL}`));
  });

  test("keeps the port that a route uses", async (context) => {
    const { succeed, fail } = await prepareProjects(context);
    assert.match(await fail(route("shop", "shop.test --port 8080")), /service web has no TCP port 8080/);
    await succeed(route("shop", "shop.test --port 81"));
    assert.match(await fail("service update web --port 80"), /port 81 of service web is already used by route shop/);
    await succeed("route update shop --reset port");
    await succeed("service update web --port 82");
    assert.match(await fail("service update web --protocol udp"), /a TCP port of service web .* route shop/);
    assert.match(await fail("service delete web"), /is used by route shop/);
  });
});

describe("a route", () => {
  test("has its host name for its project alone, however it is written, and no refusal names the project", async (context) => {
    const { succeed, fail } = await prepareProjects(context);
    await succeed(route("secret", `bücher.example.com ${RIVAL}`));
    await succeed(route("secret-api", `bücher.example.com --path /api ${RIVAL}`));
    await succeed(route("secret-all", `*.example.org ${RIVAL}`));
    await succeed(route("secret-one", `one.example.org ${RIVAL}`));
    for (const host of [
      "BÜCHER.example.com.",
      "xn--bcher-kva.example.com --path /other",
      "*.example.com",
      "two.example.org",
    ]) {
      const text = await fail(route("shop", host));
      assert.match(text, /host name .* is already used/);
      assert.doesNotMatch(text, /rival|secret/);
    }
    assert.match(await fail(route("again", `bücher.example.com --path /api/ ${RIVAL}`)), /by route secret-api/);
    await succeed(route("parent", "example.org"));
    await succeed(route("deeper", "a.b.example.org"));
    await succeed(`route update secret-all --disabled ${RIVAL}`);
    await succeed(route("shop", "two.example.org"));
    assert.match(await fail(`route update secret-all --reset disabled ${RIVAL}`), /is already used/);
  });

  test("holds its aliases like its host, and its certificate must cover them", async (context) => {
    const { succeed, fail } = await prepareProjects(context);
    const names = (domain: string) => Array.from({ length: 10 }, (_, index) => `h${index}.${domain}`);
    const options = (option: string, all: readonly string[]) => all.map((name) => `--${option} ${name}`).join(" ");
    await succeed(`certificate create shop ${options("host", ["shop.test", ...names("a.test"), ...names("b.test")])}`);
    await succeed(route("shop", `shop.test --certificate shop ${options("alias", names("a.test"))}`));
    await succeed(`route update shop ${options("alias", names("b.test"))}`);
    assert.match(await fail("route update shop --alias other.test"), /does not cover other.test/);
    assert.match(await fail(route("again", "H1.b.test")), /by route shop/);
    await succeed(route("plain", "plain.test --alias www.plain.test"));
    assert.match(await fail(route("thief", `thief.test --alias www.plain.test ${RIVAL}`)), /is already used/);
  });

  test("redirects without a service, and refuses settings that contradict each other", async (context) => {
    const { succeed, fail } = await prepareProjects(context);
    const www = "route create www --host www.shop.test";
    for (const [options, reason] of [
      ["--path /a", /a value is required[^]*or a redirect/],
      ["--redirect shop.test", /is not a URL for a redirect/],
      ["--redirect https://shop.test/?a=b", /without a query/],
      ["--redirect https://shop.test/%[src]", /is not a path/],
      ["--redirect https://www.shop.test/", /redirect to itself/],
      ["--redirect https://shop.test --service web", /cannot have this setting/],
      ["--service web --trusted-proxy lb.test", /not an IPv4 address or range/],
    ] as const)
      assert.match(await fail(`${www} ${options}`), reason);
    assert.doesNotMatch(await succeed(`${www} --redirect https://Shop.test/ --trusted-proxy 10.0.0.5`), /503/);
    assert.match(await succeed("route list"), /^www +http:\/\/www.shop.test\/ +https:\/\/shop.test +.*redirects/m);
    assert.match(await succeed("route get www"), /10.0.0.5\/32/);
    const explained = await succeed("explain connection http://www.shop.test/a --resolve 10.0.0.1");
    assert.match(explained, /route www redirects www.shop.test\/ to https:\/\/shop.test/);
    await succeed("route update www --reset redirect --service web --sticky --strip-prefix");
  });

  test("has the port of the nodes in its URL, unless one has the default or a load balancer comes first", async (context) => {
    const { api, succeed } = await prepareProjects(context);
    const listenAt = (id: string, port: number) =>
      registerNode(api, {
        id,
        routeListeners: [
          { scheme: "http", address: "0.0.0.0", port },
          { scheme: "https", address: "0.0.0.0", port: 8443 },
        ],
      });
    await listenAt("node-1", 8001);
    await succeed(route("shop", "shop.test --path /api"));
    await succeed(route("blog", "blog.test"));
    assert.match(await succeed("route list"), /http:\/\/shop.test\/api/);
    await listenAt("node-2", 8002);
    assert.match(await succeed("route list"), /http:\/\/shop.test:8001\/api/);
    await succeed("certificate create shop --host shop.test");
    await succeed("route update shop --certificate shop");
    assert.match(await succeed("route get shop"), /https:\/\/shop.test:8443\/api/);
    await succeed("route update shop --trusted-proxy 10.0.0.5");
    const { services } = await explainClientOf(context, api).summarizeServices({ name: "web" });
    assert.deepEqual(services[0]?.urls.toSorted(), ["http://blog.test:8001/", "https://shop.test/api"]);
  });

  test("and a published port cannot both have the port for HTTP", async (context) => {
    const { succeed, fail } = await prepareProjects(context);
    await succeed("service update web --publish 80");
    assert.match(
      await fail(route("shop", "shop.test")),
      /80\/tcp is already used by service web[^]*network.http_listen/,
    );
    await succeed("service update web --publish 443:80");
    await succeed(route("shop", "shop.test"));
    assert.match(await fail("service update web --publish 80"), /80\/tcp is already used by route shop/);
  });

  test("is stored while two servers create many others in the same domain", async (context) => {
    const { api, succeed } = await prepareProjects(context);
    const other = commandsAt(await startApi(context, { store: api.store }));
    const lines = Array.from({ length: 80 }, (_, index) => route(`r-${index}`, `h${index}.shop.test`));
    await Promise.all(lines.map((line, index) => (index % 2 === 0 ? succeed(line) : other.succeed(line))));
  });

  test("brings its service's network to a node without VMs, and follows the service", async (context) => {
    const { api, succeed } = await prepareProjects(context);
    const clock = createSystemClock();
    const delivery = createObjectDelivery({ store: api.store, cache: api.cache, clock });
    const controlPlane = { watchObjects: (signal: AbortSignal) => delivery.watch("node-3", signal) };
    const objects = followObjects({ controlPlane, clock, random: () => 0, tasks: api.telemetry.tasks });
    const state = createNetworkState("node-3");
    const redirects = new Map<string, RouteRedirect>();
    const plane = {
      ...createSimulatedPlane("node-3", { address: "192.0.2.3", port: 7001, wireGuard: undefined }),
      update(change: NetworkChange) {
        state.apply(change);
        applyChanges(redirects, change.redirects ?? new Map(), change.isComplete);
      },
    };
    objects.start();
    context.after(() => objects.stop());
    void delivery.follow(context.signal);
    void createNodeNetworks({ askPeer: () => assert.fail(), nodeId: "node-3", plane, objects, clock }).follow(
      context.signal,
    );
    const served = () =>
      [...api.cache.snapshot().objects(networkKind)]
        .flatMap(({ metadata }) => state.view(metadata.id) ?? [])
        .map(
          ({ network, routes }) =>
            `${network.name}:${Array.from(routes.values(), ({ targetPort }) => targetPort).join()}`,
        );
    await succeed("network create store");
    for (const [line, wanted] of [
      [route("shop", "shop.test"), "shop:8080"],
      ["service update web --port 82", "shop:82"],
      ["service update web --network store", "store:82"],
      ["route update shop --disabled", ""],
      ["route update shop --reset disabled --reset service --redirect https://a.test", "https://a.test"],
      ["route delete shop", ""],
    ] as const) {
      await succeed(line);
      await waitFor(
        `the effect of ${line}`,
        () => [...served(), ...redirects.values().map(({ url }) => url)].join() === wanted,
      );
    }
  });

  test("warns if a rule keeps its clients out", async (context) => {
    const { succeed } = await prepareProjects(context);
    await succeed("network allow shop --from app=db --to app=web");
    const [, fix = ""] = /Rules keep its clients.*`blixard (.*)`/.exec(await succeed(route("shop", "shop.test"))) ?? [];
    assert.match(await succeed("route list"), /^shop +http:\/\/shop.test\/ +web .*0 of 1/m);
    await succeed(fix.replace("LABEL", "app=web"));
    assert.match(await succeed("route list"), /1 of 1/);
  });
});

describe("of two requests that two servers have planned at once, only one is stored:", () => {
  const old = route("old", "old.test");
  for (const [title, first, second, earlier] of [
    ["a host name", route("a", "shop.test"), route("b", `shop.test --path /api ${RIVAL}`)],
    ["a wildcard", route("a", "*.shop.test"), route("b", `www.shop.test ${RIVAL}`)],
    ["a path", route("a", "shop.test"), route("b", "shop.test")],
    [
      "a floating address",
      service("a", "--port 1 --address 192.0.2.50"),
      service("b", `--port 2 --address 192.0.2.50 ${RIVAL}`),
    ],
    ["a port", service("a", "--port 1 --address 192.0.2.50"), service("b", "--port 1 --publish 0.0.0.0:1")],
    ["the port for HTTP", route("a", "shop.test"), service("b", "--port 80 --publish 80")],
    ["a port of a service", "route update old --port 81", "service update web --port 80", old],
  ] as const) {
    for (const [order, slow, quick] of [
      ["", first, second],
      [", in reverse", second, first],
    ] as const) {
      test(`${title}${order}`, async (context) => {
        const { api, succeed } = await prepareProjects(context);
        if (earlier !== undefined) await succeed(earlier);
        let overtaking: Promise<string> | undefined;
        const transact: typeof api.store.transact = async (transaction, options) => {
          const writesObject = transaction.success.some(
            (each) => each.kind === "put" && each.key.includes("/objects/"),
          );
          if (writesObject) await (overtaking ??= succeed(quick));
          return api.store.transact(transaction, options);
        };
        const other = commandsAt(await startApi(context, { store: { ...api.store, transact } }));
        assert.match(await other.fail(slow), /is already used|has no TCP port/);
        assert.ok(await overtaking);
      });
    }
  }
});
