import assert from "node:assert/strict";
import { test } from "node:test";
import type { VmSpecInput } from "#model/vm/vm-spec.ts";
import { aGuestPlan, type PlanScene } from "#test/support/guest-plans.ts";
import { encodePlan, type ProgramPlan } from "./plan-format.ts";
import { planFirstSecrets, secretPlacesOf } from "./plan-secrets.ts";

type Settings = Omit<VmSpecInput, "image">;

const mainOf = (settings: Settings, scene?: PlanScene): ProgramPlan =>
  aGuestPlan(settings, scene).programs[0] ?? assert.fail();

/** Returns the user, the working directory and the variables. */
const defaultsOf = ({ activate }: ProgramPlan): readonly string[] =>
  activate.find(([, path]) => path?.endsWith("/defaults"))?.slice(2) ?? assert.fail();

const healthCheck = {
  ...{ command: ["check"], timeoutMs: 3000, retries: 3 },
  ...{ intervalMs: 20_000, startPeriodMs: 0, startIntervalMs: 5000 },
};

test("the VM's command follows the image's entrypoint, and its entrypoint replaces both", () => {
  const commandOf = (settings: Settings) =>
    mainOf(settings, { image: { entrypoint: ["enter"], command: ["serve"] } }).command.join(" ");
  assert.equal(commandOf({}), "enter serve");
  assert.equal(commandOf({ command: ["work"] }), "enter work");
  assert.equal(commandOf({ entrypoint: ["other"] }), "other");
  assert.equal(commandOf({ entrypoint: [""], command: ["work"] }), "work");
  assert.equal(commandOf({ init: true }), "/run/blixard/agent init enter serve");
});

test("a program starts again after 1, 2, 4, 8 and 16 seconds, and then every 30", () => {
  assert.deepEqual(mainOf({}).rules.delaysMs, [1000, 2000, 4000, 8000, 16_000, 30_000]);
});

test("a change gives a new ID only to the programs that it touches", () => {
  const programs = [{ name: "web" }, { name: "worker" }];
  const idsOf = (settings: Settings, scene?: PlanScene) =>
    aGuestPlan({ programs, ...settings }, scene).programs.map(({ name, id }) => ({ name, id }));
  const changedBy = (settings: Settings, scene?: PlanScene): string =>
    idsOf(settings, scene)
      .filter(({ id }) => !idsOf({}).some((before) => before.id === id))
      .map(({ name }) => name)
      .join();
  assert.equal(changedBy({ environment: ["web:A=1"] }), "web");
  assert.equal(changedBy({ environment: ["A=1"] }), "main");
  assert.equal(changedBy({ secrets: { "worker:/run/key": "key" } }), "worker");
  assert.equal(changedBy({ programs: [...programs, { name: "constructor" }] }), "constructor");
  assert.equal(changedBy({ programs: [] }), "");
  assert.equal(changedBy({}, { revisions: { web: 1, worker: 0 } }), "web");
  assert.equal(changedBy({}, { digest: "sha256:2" }), "main,web,worker");
  assert.equal(changedBy({ readyPatienceMs: 1000 }, { mustPassCheck: true, traceparent: "a" }), "");
});

test("a program that names an endpoint for telemetry keeps its protocol", () => {
  const added = (settings: Settings, scene?: PlanScene): string =>
    defaultsOf(mainOf(settings, scene))
      .filter((text) => /127\.0\.0\.1|PROTOCOL/.test(text))
      .join(" ");
  assert.equal(
    added({}),
    "OTEL_EXPORTER_OTLP_ENDPOINT=http://127.0.0.1:4318 OTEL_EXPORTER_OTLP_PROTOCOL=http/protobuf",
  );
  assert.equal(added({ environment: ["OTEL_EXPORTER_OTLP_TRACES_ENDPOINT=http://jaeger:4317"] }), "");
  assert.equal(added({ secrets: { OTEL_EXPORTER_OTLP_ENDPOINT: "address" } }), "");
  assert.equal(added({}, { image: { environment: ["OTEL_EXPORTER_OTLP_LOGS_ENDPOINT=http://loki"] } }), "");
  assert.equal(added({ livePort: 4318 }), "");
});

test("the agent leaves an OTLP port to a program that serves it, and not to one that sends to it", () => {
  const portsOf = (settings: Settings, scene?: PlanScene): string => aGuestPlan(settings, scene).telemetryPorts.join();
  const mounted = (text: string): Settings => ({
    files: [
      { path: "/a.yaml", readOnly: true, entries: [{ name: "", kind: "file", mode: 0o644, content: btoa(text) }] },
    ],
  });
  assert.equal(portsOf({}, { image: { exposedPorts: [{ port: 4317, protocol: "tcp" }] } }), "4318");
  assert.equal(portsOf({ network: { kind: "user", ports: [{ guestPort: 4318 }] } }), "4317");
  assert.equal(portsOf({ programs: [{ name: "jaeger", command: ["--otlp=:4317", "-p", "4318"] }] }), "");
  assert.equal(portsOf(mounted("grpc: { endpoint: 0.0.0.0:4317 }")), "4318");
  assert.equal(portsOf({ environment: ["TO=http://localhost:4318", "N=143170"] }), "4317,4318");
  assert.equal(portsOf(mounted("endpoint: tempo:4317\nlines: 4318\n")), "4317,4318");
});

test("the image's check waits for a listener only if the image's own program runs", () => {
  const image = { healthCheck, command: ["postgres"], exposedPorts: [{ port: 5432, protocol: "tcp" }] } as const;
  const waitOf = (command: readonly string[]) => mainOf({ command }, { image }).ready.schedule.listenerWaitMs;
  assert.deepEqual([[], ["-c", "a=b"], ["postgres", "-d"], ["worker"]].map(waitOf), [20_000, 20_000, 20_000, 0]);
});

test("a check of the VM replaces that of the image, and a job has none", () => {
  const checkOf = (settings: Settings, scene?: PlanScene) =>
    mainOf(settings, { ...scene, image: { healthCheck } }).ready.check?.command.join(" ");
  assert.equal(checkOf({}), "check");
  assert.equal(checkOf({ readyCommand: "own" }), "/bin/sh -c own");
  assert.deepEqual(
    [checkOf({ readyPort: 80, network: { kind: "private", network: "a" } }), checkOf({}, { isJob: true })],
    [undefined, undefined],
  );
  assert.equal(mainOf({ readyCommand: "own", readyPatienceMs: 5000 }, { mustPassCheck: true }).ready.patienceMs, 0);
});

test("a secret reaches only its own program, with its mode", () => {
  const plan = aGuestPlan({ programs: [{ name: "db", user: "999" }], secretModes: ["/key=0400", "0440"] });
  const values = { A: Buffer.from("1"), "db:/key": Buffer.of(0, 255), "${secret:inner}": Buffer.from("2") };
  const steps = planFirstSecrets(secretPlacesOf(plan), values).map((step) => step.join(" ").replace(/-\w{64}/, ""));
  assert.deepEqual(steps.slice(1, -1), [
    "write-bytes /run/agent/programs/main/secret-variables 413d3100",
    "write-bytes /run/agent/programs/db/secret-variables ",
    "write-bytes /run/agent/programs/db/secret 00ff",
    "mount-secret /run/roots/db /run/agent/programs/db/secret /key 999 400",
  ]);
});

test("a zero byte in an image's configuration adds no word to a plan, and a huge one is refused", () => {
  const bytesOf = (variable: string): Buffer => encodePlan(aGuestPlan({}, { image: { environment: [variable] } }));
  assert.deepEqual(bytesOf("A=1\u00001\u0000end"), bytesOf("A=1"));
  assert.throws(() => bytesOf(`A=${"x".repeat(2 ** 22)}`), { code: "REQUEST_TOO_LARGE" });
});
