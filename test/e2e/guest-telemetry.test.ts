/** The telemetry of real demo guests, with the real CLI and a real node. test/images has the real SDKs. */
import assert from "node:assert/strict";
import { after, before, describe, test } from "node:test";
import { type OtlpReceiver, startOtlpReceiver } from "#test/support/otlp-receiver.ts";
import { TestNode } from "#test/support/test-node.ts";
import { waitFor } from "#test/support/wait-for.ts";

interface VmReply {
  readonly vm: { readonly id: string; readonly status: { readonly publishedPorts: readonly { hostPort: number }[] } };
}

interface TraceReply {
  readonly traceId: string;
  readonly spans: readonly { readonly name: string }[];
}

let node: TestNode;
let site: OtlpReceiver;
let ofShop: OtlpReceiver;
let web: VmReply["vm"];

async function create(name: string, ...options: readonly string[]): Promise<VmReply["vm"]> {
  return (await node.json<VmReply>(["vm", "create", name, "--publish", "0:80", ...options, "--wait"])).vm;
}

async function request({ status }: VmReply["vm"], headers: Record<string, string> = {}): Promise<void> {
  await (await fetch(`http://127.0.0.1:${status.publishedPorts[0]?.hostPort}/`, { headers })).text();
}

const requestsOf = ({ spans }: OtlpReceiver, vmName: string) =>
  spans.filter(({ name, resource }) => name === "GET /" && resource["blixard.vm.name"] === vmName);

/** Sends a root span from the guest's time `$start` until now. */
const sendSpan = (
  name: string,
  digit: string,
): string => `wget -qO- --header Content-Type:application/json --post-data \\
  '{"resourceSpans":[{"scopeSpans":[{"scope":{"name":"test"},"spans":[{"name":"${name}","kind":1,"traceId":"${digit.repeat(32)}",
  "spanId":"${digit.repeat(16)}","startTimeUnixNano":"'\${start/./}'000","endTimeUnixNano":"'\${EPOCHREALTIME/./}'000"}]}]}]}' \\
  http://localhost:4317/v1/traces`;

before(async () => {
  [site, ofShop] = [await startOtlpReceiver(), await startOtlpReceiver()];
  node = await TestNode.start({ environment: { OTEL_EXPORTER_OTLP_ENDPOINT: site.grpcEndpoint } });
  web = await create("web", "--image", "demo", "--memory", "128MiB");
});

after(async () => {
  for (const part of [node, site, ofShop]) await part?.[Symbol.asyncDispose]();
});

describe("the application in a guest", () => {
  test("joins the trace of the command with its first request, which needs no backend", async () => {
    await request(web);
    await site.waitFor(() => requestsOf(site, "web").length === 1);
    const [span] = requestsOf(site, "web");
    assert.deepEqual([span?.resource["host.id"], span?.resource["blixard.node.id"]], [web.id, "node-1"]);
    const { stdout } = await node.cli(["vm", "trace", "web"]);
    assert.match(stdout, new RegExp(`^trace ${span?.traceId}[^]*blixard vm create[^]*guest\\.boot[^]*GET / +demo`));
  });

  test("has later requests in traces of their own, which can be listed", async () => {
    await request(web);
    await site.waitFor(() => requestsOf(site, "web").length === 2);
    const { traces } = await node.json<{ traces: { traceId: string; name: string }[] }>([
      "vm",
      "trace",
      "web",
      "--list",
    ]);
    const traceId = requestsOf(site, "web")[1]?.traceId ?? "";
    assert.equal(traces.find((trace) => trace.traceId === traceId)?.name, "GET /");
    assert.equal((await node.json<TraceReply>(["vm", "trace", "web", "--id", traceId])).spans.length, 1);
  });

  test("is linked to the command that it runs under, and shows that the host paused it", async () => {
    const script = `start=$EPOCHREALTIME; : >/tmp/begun; until [ -e /tmp/go ]; do sleep 0.1; done; ${sendSpan("job", "1")}`;
    const job = node.cli(["vm", "exec", "web", "--", "sh", "-c", script]);
    const run = (line: string) => node.cli(["vm", "exec", "web", "--", "sh", "-c", line]);
    await run("until [ -e /tmp/begun ]; do sleep 0.1; done");
    await node.json(["vm", "pause", "web", "--wait"]);
    const pause = await node.json<TraceReply>(["vm", "trace", "web", "--operation", "latest"]);
    await node.json(["vm", "resume", "web", "--wait"]);
    await run(": >/tmp/go");
    assert.equal((await job).exitCode, 0);
    const { stdout } = await node.cli(["vm", "trace", "web", "--id", "1".repeat(32)]);
    assert.match(stdout, /job .*\n.*linked to command trace/);
    assert.match(stdout, new RegExp(`halted \\d+ m?s: the VM was paused\n.*linked to cause trace ${pause.traceId}`));
  });

  test("is warned of in a template; its clone is another instance, in the trace of its own command", async () => {
    const { stderr } = await node.cli(["template", "create", "ready", "--vm", "web"]);
    assert.match(stderr, /warning: A program in the guest has already sent telemetry/);
    await request(await create("clone", "--template", "ready"));
    await site.waitFor(() => requestsOf(site, "clone").length === 1);
    const [original, clone] = ["web", "clone"].map((name) => requestsOf(site, name)[0]);
    assert.notEqual(clone?.resource["service.instance.id"], original?.resource["service.instance.id"]);
    assert.equal(clone?.traceId, (await node.json<TraceReply>(["vm", "trace", "clone"])).traceId);
  });

  test("sends to the destination of its project, and stays out of the traces of other projects", async () => {
    const destination = ["--otlp-endpoint", ofShop.grpcEndpoint, "--otlp-header", "x-token=secret-of-shop"];
    const project = await node.json(["project", "create", "shop", ...destination]);
    assert.doesNotMatch(JSON.stringify(project), /secret-of-shop/);
    await node.json(["image", "share", "ready"]);
    const stranger = await create("stranger", "--template", "ready", "--project", "shop");
    const before = await node.json<TraceReply>(["vm", "trace", "web"]);
    await request(stranger, { traceparent: `00-${before.traceId}-${"2".repeat(16)}-01` });
    await ofShop.waitFor(() => requestsOf(ofShop, "stranger")[0]?.traceId === before.traceId);
    assert.equal(ofShop.requests[0]?.headers["x-token"], "secret-of-shop");
    assert.deepEqual([requestsOf(site, "stranger"), await node.json(["vm", "trace", "web"])], [[], before]);
  });
});

test("the guest's load and memory arrive with its name", async () => {
  const memory = await waitFor("the guest's metrics", () =>
    site.points.find(({ name, resource }) => name === "system.memory.limit" && resource["host.name"] === "web"),
  );
  assert.ok(memory.value > 64 * 2 ** 20 && memory.value < 128 * 2 ** 20);
});

test("a guest can be deleted while it has a request open", async () => {
  await create("holder", "--image", "demo", "--memory", "128MiB");
  const exec = (script: string) => node.cli(["vm", "exec", "holder", "--", "sh", "-c", script]);
  const head = String.raw`POST /v1/traces HTTP/1.1\r\nhost: a\r\ncontent-length: 9\r\nexpect: 100-continue\r\n\r\n`;
  const holding = exec(`{ printf '${head}'; sleep 9999; } | nc 127.0.0.1 4317 >/tmp/answer`);
  await waitFor("the node to read the request", async () => (await exec("grep Continue /tmp/answer")).exitCode === 0);
  assert.equal((await node.cli(["vm", "delete", "holder", "--force", "--wait"])).exitCode, 0);
  await holding;
  await node.json(["vm", "list"]);
});

test("the series of a guest's system end with the guest", async () => {
  await node.json(["vm", "stop", "web", "--force", "--wait"]);
  await waitFor("the end of the guest's metrics", () =>
    site.points.some(
      ({ name, resource, noRecordedValue }) =>
        name === "system.memory.limit" && resource["host.name"] === "web" && noRecordedValue,
    ),
  );
});
