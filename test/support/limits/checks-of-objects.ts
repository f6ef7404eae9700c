/** The limits of names, users, objects, files and calls. */
import { dirname } from "node:path";
import { MAXIMUM_PAGE_SIZE } from "#api/handlers/pages.ts";
import { defaultApiLimits } from "#api/api-server.ts";
import { messageLimits } from "#api/call/message-limits.ts";
import { MAXIMUM_FILES as MAXIMUM_COMPOSE_FILES } from "#cli/compose/read/load-project.ts";
import { MAXIMUM_FILES as MAXIMUM_APPLIED_FILES } from "#cli/file/read-file.ts";
import { MAXIMUM_CONFIG_BYTES } from "#config/text-files.ts";
import { MAXIMUM_OBJECTS } from "#control/apply/plan-apply.ts";
import { MAXIMUM_PROJECTS } from "#control/apply/run/apply-requests.ts";
import { silenceLimits } from "#control/problems/silences.ts";
import { MAXIMUM_HOSTS } from "#kinds/declared/certificate/certificate.ts";
import { MAXIMUM_PER_NETWORK } from "#kinds/declared/network/network.ts";
import { MAXIMUM_ALIASES, MAXIMUM_TRUSTED_PROXIES } from "#kinds/declared/network/route-options.ts";
import { MAXIMUM_OWNER_NAME_LENGTH } from "#kinds/vm-settings.ts";
import { MAXIMUM_SERVICES } from "#model/stack.ts";
import { MAXIMUM_AFTER } from "#model/after.ts";
import { MAXIMUM_LABEL_VALUE_LENGTH, MAXIMUM_LABELS, MAXIMUM_NAME_LENGTH } from "#model/names.ts";
import { MAXIMUM_PATH_LENGTH } from "#model/network/host-name.ts";
import { MAXIMUM_SERVICE_PORTS } from "#model/network/service-ports.ts";
import { MAXIMUM_SECRET_BYTES } from "#model/secret/secret-value.ts";
import { traceRuleLimits } from "#model/telemetry/trace-rule.ts";
import { MAXIMUM_DISK_NAME_LENGTH } from "#model/vm/vm-disk.ts";
import { MAXIMUM_COUNT } from "#model/vm/vm-spec.ts";
import type { ApplyScene } from "../apply-scene.ts";
import { type Attempt, type Boundary, type Checks, pairsOf, times } from "./boundary.ts";
import {
  call,
  command,
  diff,
  diffAndApply,
  publishImage,
  type Settings,
  tomlTable,
  waysOfKind,
  waysOfOwner,
  waysOfVm,
} from "./ways-in.ts";

const DAY_MS = 86_400_000;

const namedWith = (length: number): Settings => ({ name: "a".repeat(length), options: {}, table: {} });

function labelsOf(labels: Readonly<Record<string, string>>): Settings {
  return { options: { label: Object.entries(labels).map((pair) => pair.join("=")) }, table: { labels } };
}

function waysOfLabels(make: (amount: number) => Readonly<Record<string, string>>): Boundary["ways"] {
  return {
    ...waysOfVm((amount) => ({ ...labelsOf(make(amount)), spec: { labels: make(amount) } }), /group|Compose/i),
    ...waysOfOwner("group", (amount) => ({ ...labelsOf(make(amount)), labels: make(amount) })),
    ...waysOfOwner("job", (amount) => ({ ...labelsOf(make(amount)), labels: make(amount) })),
    ...waysOfKind("network", (amount) => ({ ...labelsOf(make(amount)), labels: make(amount) })),
  };
}

/** A route that redirects needs no service. */
function waysOfRoute(option: string, key: string, field: string, make: (amount: number) => string | readonly string[]) {
  const common = { host: "shop.test", redirect: "https://other.test" };
  return waysOfKind("route", (amount) => ({
    options: { host: [common.host], redirect: [common.redirect], [option]: [make(amount)].flat() },
    table: { ...common, [key]: make(amount) },
    spec: { ...common, [field]: make(amount) },
  }));
}

/** It fills a network through a file, whose diff checks the limit without storing that many objects. */
function fillingNetwork(kind: string, make: (number: number) => object): Boundary {
  const attempt: Attempt = async (scene, count) => {
    const tables = times(count, (number) => tomlTable(kind, { name: `o${number}`, network: "shop", ...make(number) }));
    return diff(scene, "-f", await scene.write("a.toml", tomlTable("network", { name: "shop" }) + tables.join("")));
  };
  return { what: `${kind}s`, limit: MAXIMUM_PER_NETWORK, ways: { diff: attempt } };
}

const aVmTable = (number: number): string => tomlTable("vm", { name: `v${number}`, image: "app" });

async function composeFile(scene: ApplyScene, name: string, first: number, count: number, more = {}, image = "app") {
  const services = times(count, (number) => [`s${first + number}`, { image }] as const);
  return scene.write(name, JSON.stringify({ name: "shop", services: Object.fromEntries(services), ...more }));
}

async function silence(scene: ApplyScene, durationMs: number, subject = "vm/a"): Promise<string | undefined> {
  await scene.run("vm", "create", subject.slice("vm/".length), "--image", "app");
  return command(scene, "silence", subject, "--for", `${durationMs / 1000}s`, "--reason", "a test");
}

export const checksOfObjects: Checks = {
  "characters of a name": [
    {
      what: "most",
      limit: MAXIMUM_NAME_LENGTH,
      ways: { ...waysOfVm(namedWith, /group|Compose/i), ...waysOfKind("network", namedWith) },
    },
    {
      what: "a group or a job",
      limit: MAXIMUM_OWNER_NAME_LENGTH,
      ways: { ...waysOfOwner("group", namedWith), ...waysOfOwner("job", namedWith) },
    },
    {
      what: "a volume",
      limit: MAXIMUM_DISK_NAME_LENGTH,
      ways: waysOfKind("volume", (length) => ({
        ...namedWith(length),
        options: { size: ["1MiB"] },
        table: { size: "1MiB" },
        spec: { sizeBytes: String(2 ** 20) },
      })),
    },
  ],
  "labels of an object": [
    { what: "labels", limit: MAXIMUM_LABELS, ways: waysOfLabels((count) => pairsOf(count, (n) => [`k${n}`, "v"])) },
    { what: "a value", limit: MAXIMUM_LABEL_VALUE_LENGTH, ways: waysOfLabels((length) => ({ k: "v".repeat(length) })) },
  ],
  "a secret": [
    {
      what: "a value",
      limit: MAXIMUM_SECRET_BYTES,
      named: /65536|64 ?KiB/,
      ways: waysOfKind("secret", async (bytes, scene) => {
        const value = "7".repeat(bytes);
        return { options: { "from-file": [await scene.write("value", value)] }, table: { value }, spec: { value } };
      }),
    },
    {
      untested:
        "Older values stay only while running VMs have them, so the test needs a hundred VMs with a restart each.",
    },
  ],
  "an apply": [
    {
      what: "objects",
      limit: MAXIMUM_OBJECTS,
      ways: {
        diff: async (scene, count) => diff(scene, "-f", await scene.write("a.toml", times(count, aVmTable).join(""))),
      },
    },
    {
      what: "projects",
      limit: MAXIMUM_PROJECTS,
      ways: {
        async TOML(scene, count) {
          const tables = times(count, (number) => tomlTable("project", { name: `p${number}` }));
          return diffAndApply(scene, await scene.write("a.toml", tables.join("")));
        },
      },
    },
    {
      what: "files",
      limit: MAXIMUM_APPLIED_FILES,
      ways: {
        async diff(scene, count) {
          const paths = await Promise.all(
            times(count, (n) => scene.write(`${count}/${n}.toml`, n > 1 ? "" : aVmTable(n))),
          );
          return diff(scene, "-f", dirname(paths[0] ?? ""));
        },
      },
    },
    {
      what: "bytes of a file",
      limit: MAXIMUM_CONFIG_BYTES,
      named: /1 ?MiB/,
      ways: {
        TOML: async (scene, bytes) =>
          diffAndApply(scene, await scene.write("a.toml", `${aVmTable(1)}#`.padEnd(bytes, "x"))),
      },
    },
    {
      what: "VMs with 64 KiB of declarations each",
      limit: 256,
      named: /16 ?MiB/,
      ways: {
        async diff(scene, count) {
          await scene.write("large.env", "KEY=".padEnd(65_400, "x"));
          const tables = times(count, (number) => `${aVmTable(number)}env_file = "large.env"\n`);
          return diff(scene, "-f", await scene.write("a.toml", tables.join("")));
        },
      },
    },
  ],
  "names in one `after`": [
    {
      what: "names",
      limit: MAXIMUM_AFTER,
      ways: {
        async diff(scene, count) {
          const last = tomlTable("vm", { name: "last", image: "app", after: times(count, (number) => `v${number}`) });
          return diff(scene, "-f", await scene.write("a.toml", times(count, aVmTable).join("") + last));
        },
      },
    },
  ],
  "a Compose project": [
    {
      what: "services",
      limit: MAXIMUM_SERVICES,
      // Nothing comes before the limit, such as that there is no service.
      named: /^[^\n]* 1 problem .*\n[^\n]*: 501 services are too many: a project may have 500\b/,
      ways: {
        async "one file"(scene, count) {
          await using registry = await publishImage();
          return diff(scene, "-f", await composeFile(scene, "compose.yaml", 0, count, {}, registry.image));
        },
        async "two files"(scene, count) {
          const [one, other] = [composeFile(scene, "a.yaml", 0, 300), composeFile(scene, "b.yaml", 300, count - 300)];
          return command(scene, "convert", "-f", await one, "-f", await other);
        },
      },
    },
    {
      what: "included files",
      limit: MAXIMUM_COMPOSE_FILES,
      ways: {
        async convert(scene, count) {
          const include = await Promise.all(times(count, (number) => composeFile(scene, `${number}.yaml`, number, 1)));
          return command(scene, "convert", "-f", await composeFile(scene, "compose.yaml", 0, 1, { include }));
        },
      },
    },
  ],
  "members of a group, and VMs of one `vm create`": [
    {
      what: "members",
      limit: MAXIMUM_COUNT,
      ways: {
        ...waysOfKind("group", (count) => ({
          options: { image: ["app"], count: [`${count}`] },
          table: { image: "app", count },
          spec: { vm: { image: "app" }, count },
        })),
        "vm create": (scene, count) => command(scene, "vm", "create", "a", "--image", "app", "--count", `${count}`),
      },
    },
  ],
  "services, and rules, of a network": [
    fillingNetwork("service", (number) => ({ select: `app=a${number}`, port: "80" })),
    fillingNetwork("rule", (number) => ({ to: `app=a${number}` })),
  ],
  "ports of a service": [
    {
      what: "ports",
      limit: MAXIMUM_SERVICE_PORTS,
      ways: waysOfKind("service", async (count, scene) => {
        await scene.run("network", "create", "shop");
        const [network, select, port] = ["shop", ["app=a"], times(count, String)];
        return {
          options: { network: [network], select, port },
          table: { network, select, port },
          spec: { network, select, ports: port },
        };
      }),
    },
  ],
  "a route": [
    {
      what: "aliases",
      limit: MAXIMUM_ALIASES,
      ways: waysOfRoute("alias", "alias", "aliases", (count) => times(count, (number) => `a${number}.test`)),
    },
    {
      what: "trusted proxies",
      limit: MAXIMUM_TRUSTED_PROXIES,
      ways: waysOfRoute("trusted-proxy", "trusted_proxy", "trustedProxies", (count) =>
        times(count, (number) => `192.0.2.${2 * number}`),
      ),
    },
    {
      what: "its path",
      limit: MAXIMUM_PATH_LENGTH,
      ways: waysOfRoute("path", "path", "path", (length) => "/".padEnd(length, "x")),
    },
  ],
  "a certificate": [
    {
      what: "host names",
      limit: MAXIMUM_HOSTS,
      ways: waysOfKind("certificate", (count) => {
        const hosts = times(count, (number) => `a${number}.test`);
        return { options: { host: hosts }, table: { hosts }, spec: { hosts } };
      }),
    },
    { untested: "The length of a chain cannot be chosen to the character, because its signatures differ in length." },
  ],
  "a message": [
    {
      what: "bytes",
      limit: defaultApiLimits.maximumMessageBytes,
      ways: {
        async protobuf({ api }, bytes) {
          // It has one field with the unknown number 15,000, whose tag and length take seven bytes.
          const [body, length] = [Buffer.alloc(bytes), bytes - 7];
          body.set([0xc2, 0xa9, 0x07, ...[0, 7, 14].map((shift) => (length >> shift) | 0x80), length >> 21]);
          const headers = { authorization: `Bearer ${api.token}`, "content-type": "application/proto" };
          const url = `http://${api.addresses.tcp}/blixard.v1.VmService/ListVms`;
          const answer = await fetch(url, { method: "POST", headers, body });
          return answer.ok ? undefined : answer.text();
        },
      },
    },
    {
      what: "bytes of JSON",
      limit: messageLimits.jsonBytes,
      ways: {
        async JSON(scene, bytes) {
          const refusal = await call(scene, "VmService/GetVm", { vm: "x".repeat(bytes - '{"vm":""}'.length) });
          return refusal?.includes("the message is too large") ? refusal : undefined;
        },
      },
    },
    {
      file: "src/api/call/message-limits.prop",
      title: "a message may have as many elements and levels as its limits say",
    },
  ],
  "items of a page": [
    {
      what: "items",
      limit: MAXIMUM_PAGE_SIZE,
      ways: {
        ListVms: (scene, pageSize) => call(scene, "VmService/ListVms", { pageSize }),
        ListNetworks: (scene, pageSize) => call(scene, "NetworkService/ListNetworks", { pageSize }),
      },
    },
  ],
  silences: [
    { what: "its length", limit: silenceLimits.maximumMs, step: 1000, named: /90 ?d/, ways: { silence } },
    {
      what: "silences",
      limit: silenceLimits.ofProject,
      ways: {
        async silence(scene, count) {
          // The refused attempt comes first, and leaves all silences that fit.
          const refusals = [];
          for (const number of times(count, Number)) refusals.push(await silence(scene, DAY_MS, `vm/v${number}`));
          return refusals.find((refusal) => refusal !== undefined);
        },
      },
    },
  ],
  "a rule of `telemetry trace`": (["minimumDurationMs", "maximumDurationMs"] as const).map((what): Boundary => ({
    what,
    limit: traceRuleLimits[what],
    step: what === "minimumDurationMs" ? -1 : 1,
    named: /1 s to 24 h/,
    ways: {
      async "telemetry trace"(scene, durationMs) {
        await scene.run("vm", "create", "a", "--image", "app");
        return command(scene, "telemetry", "trace", "--vm", "a", "--for", `${durationMs}ms`);
      },
    },
  })) as [Boundary, Boundary],
};
