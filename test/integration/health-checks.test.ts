// Health checks with the real checker and real servers. Namespaces stand in for guests.

import assert from "node:assert/strict";
import { once } from "node:events";
import { existsSync } from "node:fs";
import { join } from "node:path";
import { after, before, describe, it } from "node:test";
import type { HealthCheck, NetworkService } from "#model/network/network.ts";
import { findTool } from "#process/find-tool.ts";
import { isAlive } from "#process/identity.ts";
import { findServing } from "#process/keeper/program-directory.ts";
import { signalProcess } from "#process/kill-ladder.ts";
import { type ChildHandle, spawnProcess } from "#process/spawn.ts";
import { skipWithoutRoot } from "#test/support/capability.ts";
import { CHECKED_HOST, CHECKED_PATH, checkedPorts as ports, LONG_SERVICE } from "#test/support/checked-servers.ts";
import { createEdgeScene, type EdgeScene } from "#test/support/edge-scene.ts";
import { labTools, runIn } from "#test/support/network-lab.ts";
import { aNetwork, aService, type SceneGuest } from "#test/support/network-scene.ts";

const PASSES = "passes";
const http = (port: number, path = "/", host?: string) => ({ kind: "http", port, path, host }) as const;
const grpc = (service: string, port = ports.grpc) => ({ kind: "grpc", port, service, host: undefined }) as const;

describe("the node of a VM that rules close to everybody", { skip: skipWithoutRoot(), timeout: 600_000 }, () => {
  let scene: EdgeScene;
  let web: SceneGuest;
  let servers: ChildHandle;
  let serviceIds: readonly string[] = [];

  const checker = () => findServing(join(scene.node(1).runDir, "checker"))?.identity;
  /** The verdicts that were reported for a service, without repetitions. */
  const historyOf = (id: string): readonly string[] =>
    scene.checks
      .flatMap(({ results }) => results.filter(({ serviceId }) => serviceId === id))
      .map(({ isPassing, message }) => (isPassing ? PASSES : message))
      .filter((text, index, all) => text !== all[index - 1]);
  const reported = (id: string, text: string) => scene.waitFor(`${id}: ${text}`, () => historyOf(id).at(-1) === text);

  /** Replaces the services, and waits for their first verdicts. */
  async function checkWith(checks: Readonly<Record<string, HealthCheck>>): Promise<void> {
    const services: Record<string, NetworkService | undefined> = {};
    for (const id of serviceIds) services[id] = undefined;
    serviceIds = Object.keys(checks);
    for (const [index, [id, check]] of Object.entries(checks).entries()) {
      const sendsProxyHeader = id.startsWith("proxied");
      services[id] = aService(id, {
        address: `10.9.255.${index + 1}`,
        targetPort: ports.proxied,
        sendsProxyHeader,
        check,
      });
    }
    await scene.change({ services });
    await scene.waitFor("the verdicts", () => serviceIds.every((id) => historyOf(id).length > 0));
  }

  before(async () => {
    scene = await createEdgeScene(1);
    const closed = { id: "closed", networkId: "shop", name: "closed", from: [], to: [] };
    const rules = { closed: { ...closed, ports: [{ protocol: "tcp", first: 1, last: 1 }] } } as const;
    await scene.change({ networks: { shop: aNetwork() }, rules });
    web = await scene.addGuest("web", scene.node(1), { address: "10.9.0.2" });
    const pemPath = join(scene.node(1).runDir, "guest.pem");
    const request = "openssl req -x509 -newkey ed25519 -nodes -subj /CN=guest".split(" ");
    await runIn(web.path, [...request, "-keyout", pemPath, "-out", pemPath]);
    servers = await spawnProcess({
      command: findTool("nsenter", labTools),
      args: [
        `--net=${web.path}`,
        process.execPath,
        join(import.meta.dirname, "../support/checked-servers.ts"),
        pemPath,
      ],
      stdout: "pipe",
      parentDeathSignal: "KILL",
    });
    const ended = servers.exited.then(() => servers.stderrTail());
    assert.equal(String(await Promise.race([once(servers.stdout ?? assert.fail(), "data"), ended])), "ready\n");
  });
  after(async () => {
    servers.kill("SIGKILL");
    await scene[Symbol.asyncDispose]();
  });

  it("tells whether a port listens, without a checker", async ({ signal }) => {
    const { plane } = scene.node(1);
    await runIn(web.path, [
      "nft",
      "table ip own { chain in { type filter hook input priority 0; tcp dport 82 drop; }; }",
    ]);
    const states = Promise.all([80, 81, 82].map((port) => plane.probePort("web", port, signal)));
    assert.deepEqual(await Promise.all([80, 81].map((port) => plane.guests.isListening("web", port, signal))), [
      true,
      false,
    ]);
    assert.deepEqual(await states, ["listening", "refused", "silent"]);
    assert.equal(checker(), undefined);
  });

  it("checks with TCP, HTTP, HTTPS and gRPC, and says why a check fails", async () => {
    const cases = Object.entries<readonly [HealthCheck, string]>({
      tcp: [{ kind: "tcp", port: 80 }, PASSES],
      tcpClosed: [{ kind: "tcp", port: 81 }, "connection refused"],
      http: [http(ports.http, CHECKED_PATH, CHECKED_HOST), PASSES],
      httpClosed: [http(81), "connection refused"],
      httpWithoutHost: [http(ports.http, CHECKED_PATH), "status 404"],
      httpWithoutEnd: [http(ports.large), PASSES],
      httpSilent: [http(ports.silent), "no answer within 2 s"],
      httpSlow: [{ ...http(ports.slow), timeoutMs: 1_000 }, "no answer within 1 s"],
      httpSlowWithTime: [{ ...http(ports.slow), timeoutMs: 30_000 }, PASSES],
      httpToGrpc: [http(ports.grpc), "the answer is not valid HTTP"],
      https: [{ ...http(ports.https, CHECKED_PATH, CHECKED_HOST), kind: "https" }, PASSES],
      httpsToHttp: [{ ...http(ports.http), kind: "https" }, "the TLS handshake has failed"],
      proxied: [http(ports.proxied), PASSES],
      proxiedAtOtherPort: [http(ports.large), PASSES],
      notProxied: [http(ports.proxied), "status 400"],
      grpc: [grpc(""), PASSES],
      grpcByName: [grpc(LONG_SERVICE), PASSES],
      grpcNotServing: [grpc("shop.Closed"), "status NOT_SERVING"],
      grpcUnknown: [grpc("shop.Other"), "the server does not know gRPC's health protocol, or this service"],
      grpcClosed: [grpc("", 81), "connection refused"],
      grpcToHttp: [grpc("", ports.http), "the answer is not HTTP/2 without TLS"],
    });
    await checkWith(Object.fromEntries(cases.map(([id, [check]]) => [id, check])));
    assert.deepEqual(
      cases.map(([id]) => `${id}: ${historyOf(id).at(-1)}`),
      cases.map(([id, [, wanted]]) => `${id}: ${wanted}`),
    );
    assert.equal(await scene.count(scene.node(1), "networkChecks", "passed"), 9);
    const timedOut = scene.checks.at(-1)?.results.filter((result) => result.timedOut);
    assert.deepEqual(
      timedOut?.map(({ serviceId }) => serviceId),
      ["httpSilent", "httpSlow"],
    );
  });

  it("needs one success at first, then three failures in a row, and then two successes", async () => {
    const first = checker();
    await checkWith({
      late: http(ports.flaky, "/--++-"),
      slips: http(ports.flaky, "/++--+"),
      flaps: http(ports.flaky, "/++---+-"),
    });
    await reported("flaps", "status 507");
    assert.deepEqual(["late", "slips", "flaps"].map(historyOf), [
      [PASSES, "status 505"],
      [PASSES],
      [PASSES, "status 505", "status 507"],
    ]);
    assert.deepEqual(checker(), first);
  });

  it("keeps the verdicts when the daemon restarts and when the checker dies", async () => {
    await web.call("serveHttp", { port: 90, status: 200 });
    await checkWith({ good: { kind: "tcp", port: 80 }, bad: http(90) });
    await web.call("serveHttp", { port: 90, status: 503 });
    await reported("bad", "status 503");
    const [first = assert.fail(), count] = [checker(), scene.checks.length];
    await scene.node(1).restart();
    assert.deepEqual(checker(), first);
    assert.deepEqual(scene.checks.slice(count), [scene.checks[count - 1]]);

    signalProcess(first, "SIGKILL");
    await web.call("serveHttp", { port: 90, status: 200 });
    await reported("bad", PASSES);
    assert.deepEqual([historyOf("good"), historyOf("bad")], [[PASSES], [PASSES, "status 503", PASSES]]);
  });

  it("forgets the verdicts of a guest that has ended, and leaves no process after the last check", async () => {
    const last = checker() ?? assert.fail();
    await scene.node(1).plane.guests.remove("web");
    await scene.waitFor("no verdicts", () => scene.checks.at(-1)?.results.length === 0);
    await scene.waitFor(
      "its end",
      () => !isAlive(last) && !existsSync(join(scene.node(1).runDir, "links/edge.namespace")),
    );
  });
});
