/** A real node with simulated guests, and what a team has on it. All counts grow with the scale. */
import { randomBytes } from "node:crypto";
import { mkdir, writeFile } from "node:fs/promises";
import { join } from "node:path";
import type { DescService } from "@bufbuild/protobuf";
import { createClient } from "@connectrpc/connect";
import { createGrpcTransport } from "@connectrpc/connect-node";
import { ApplyService } from "#gen/api/blixard/v1/apply_pb.ts";
import { ProblemService } from "#gen/api/blixard/v1/problem_pb.ts";
import { openHistoryFiles } from "#history/history-files.ts";
import { createDiskFolder } from "#history/history-folder.ts";
import { linkDirectly } from "#history/history-link.ts";
import { createHistory } from "#history/history.ts";
import { telemetryDefaults } from "#model/telemetry/telemetry-defaults.ts";
import { createSystemClock } from "#telemetry/system-clock.ts";
import { newTargetFolder } from "#test/support/backup-root.ts";
import { aGuestSpan, tracesRequest } from "#test/support/guest-requests.ts";
import { aVm, newTraceId } from "#test/support/history-bench.ts";
import { createMemoryTelemetry } from "#test/support/memory-telemetry.ts";
import { publishShell } from "#test/support/published-images.ts";
import type { RegistryDouble } from "#test/support/registry-double.ts";
import { runCli, SIMULATED_NODE, TestNode } from "#test/support/test-node.ts";
import { waitFor } from "#test/support/wait-for.ts";
import { connectToNode } from "./connect-to-node.ts";

const USUAL = { services: 20, images: 4, problems: 3, applies: 4, notifiers: 1, traces: 2_000 };
/** One of so many services is a database with a volume. The others have a route. */
const SERVICES_PER_DATABASE = 10;
const SPANS_PER_TRACE = 10;
const TRACES_PER_BATCH = 50;
const CAPACITY = 'node.max_vms = 1000\nnode.capacity = { vcpus = 1000, memory = "1TiB", disk = "100TiB" }\n';

export type Scene = Awaited<ReturnType<typeof openScene>>;

const upTo = (count: number): number[] => Array.from({ length: count }, (_, index) => index);

/** The Compose project is not applied yet. */
export async function openScene(
  scale: number,
  { registry, receiverUrl }: { readonly registry: RegistryDouble; readonly receiverUrl: string },
  cleanup: AsyncDisposableStack,
) {
  const node = cleanup.use(await TestNode.prepare({ toml: CAPACITY + SIMULATED_NODE }));
  const traceId = await fillHistory(join(node.dataDirectory, "history"), scale * USUAL.traces);
  await node.startDaemon();
  const transport = createGrpcTransport(await connectToNode(node));
  const client = <Service extends DescService>(service: Service) => createClient(service, transport);
  const run = <T>(line: string): Promise<T> => node.json<T>(line.split(" "));
  const [compose, toml] = [join(node.directory, "shop", "compose.yaml"), join(node.directory, "shop.toml")];
  const images = await Promise.all(
    upTo(scale * USUAL.images).map((index) => publishShell(registry, `${index}`, { Cmd: ["sh", `${index}`] })),
  );
  const services = upTo(scale * USUAL.services);
  const databases = services.filter((index) => index % SERVICES_PER_DATABASE === 0);
  let lastVersion = 0;

  /** Only the service `s1` changes. */
  async function writeVersion(version: number): Promise<void> {
    const text = services.map((index) => {
      const own = databases.includes(index)
        ? `volumes: ["data${index}:/data"]`
        : `expose: [80], depends_on: [s${index - (index % SERVICES_PER_DATABASE)}], x-blixard: { route: { host: s${index}.example.com, https: false } }`;
      const environment = `{ VERSION: "${index === 1 ? version : 0}", URL: "postgres://shop@s0" }`;
      return `  s${index}: { image: "${images[index % images.length]}", pull_policy: always, restart: always, environment: ${environment}, ${own} }`;
    });
    const volumes = databases.map((index) => `  data${index}: { x-blixard: { size: 64MiB } }`);
    await writeFile(compose, ["name: shop", "services:", ...text, "volumes:", ...volumes].join("\n"));
    await writeFile(toml, (await runCli(["convert", "-f", compose])).stdout);
  }

  const scene = {
    ...{ node, client, run, compose, toml, traceId, receiverUrl },
    writeFirstVersion: (): Promise<void> => writeVersion(0),
    writeNextVersion: (): Promise<void> => writeVersion(++lastVersion),
    /** That of the whole project. */
    applyId: "",
    nextImage: "",
    async publishNextImage(): Promise<void> {
      scene.nextImage = await publishShell(registry, "next", { Cmd: ["sh", newTraceId()] });
    },
    /** It follows the first apply. */
    async addTheRest(): Promise<void> {
      const [first] = (await client(ApplyService).listApplies({})).applies;
      await run(`image import base docker://${images[0]}`);
      for (const index of upTo(scale * USUAL.problems))
        await run(`vm create lost${index} --image base --constraint zone=none`);
      for (const index of upTo(scale * USUAL.notifiers))
        await run(`notifier create ops${index} ${receiverUrl} --format webhook --reach nodes`);
      const small = join(node.directory, "small.toml");
      for (const index of upTo(scale * USUAL.applies)) {
        await writeFile(small, `[[secret]]\nname = "key${index}"\ngenerate = true\n`);
        await run(`apply -f ${small} --wait`);
      }
      await run(`backup target create nas ${newTargetFolder()} --no-encryption`);
      for (const index of databases) await run(`backup create shop-s${index} --wait`);
      const problems = async () =>
        (await client(ProblemService).listProblems({ withConsequences: true })).problems.length;
      await waitFor("the problems", async () => (await problems()) >= scale * USUAL.problems);
      scene.applyId = first?.id ?? "";
    },
  };
  await mkdir(join(compose, ".."));
  await scene.writeFirstVersion();
  await run("project update default --max-objects 100000");
  return scene;
}

/** Simulated guests send no spans, so the daemon finds these at its start. Returns the ID of one trace. */
async function fillHistory(directory: string, traces: number): Promise<string> {
  const [clock, limits] = [createSystemClock(), telemetryDefaults.history];
  const link = linkDirectly(openHistoryFiles(createDiskFolder(directory), limits, clock));
  const history = createHistory({ link, limitBytes: limits.bytes, clock, telemetry: createMemoryTelemetry() });
  let traceId = "";
  for (const batch of upTo(traces / TRACES_PER_BATCH)) {
    const spans = upTo(TRACES_PER_BATCH).flatMap((index) => {
      const spanId = randomBytes(8).toString("hex");
      traceId = newTraceId();
      const shared = { traceId, startTimeMs: Date.now() - 1000, attributes: { "url.path": `/items/${index}` } };
      const children = upTo(SPANS_PER_TRACE - 1).map(() => ({ ...shared, name: "SELECT", parentSpanId: spanId }));
      return [{ ...shared, spanId, durationMs: 10 + index, hasError: index === 0 }, ...children].map(aGuestSpan);
    });
    const group = `shop-s${1 + (batch % (SERVICES_PER_DATABASE - 1))}`;
    const request = { bytes: tracesRequest(spans), items: spans.length };
    history.spans.keepOfVm({ vm: aVm(`${group}-1`, "default", group), request });
    await history.flush();
  }
  await history.stop();
  return traceId;
}
