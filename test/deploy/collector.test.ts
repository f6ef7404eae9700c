/** Checks the Collector's configurations without running a Collector. */
import assert from "node:assert/strict";
import { globSync, readFileSync } from "node:fs";
import { basename, join } from "node:path";
import { describe, it } from "node:test";
import { parseDocument } from "yaml";

const folder = join(import.meta.dirname, "../../deploy/otel-collector");
const files = globSync(join(folder, "*.yaml")).filter((file) => basename(file) !== "builder.yaml");

const SECTIONS = ["receivers", "processors", "exporters", "connectors", "extensions"] as const;
type Section = (typeof SECTIONS)[number];

/** Components that the manifest omits. datadog.yaml describes how to add them. */
const NOT_IN_MANIFEST = ["exporters datadog", "connectors datadog"];

/** Only needed for senders that do not batch. */
const NOT_IN_FILES = ["processors batch"];

const TAKES_ONLY_TOTALS = ["prometheus_remote_write", "otlp_http/grafana_cloud"];

/** Keys with secret values, in every component. */
const SECRET_KEY = /^(authorization|.*(api[-_]?key|token|password|secret|credential).*|key)$/i;

interface Pipeline {
  readonly receivers: readonly string[];
  readonly processors: readonly string[];
  readonly exporters: readonly string[];
}

interface ExporterOptions {
  readonly sending_queue?: { readonly queue_size: number };
  readonly remote_write_queue?: { readonly queue_size: number };
  readonly retry_on_failure?: { readonly max_elapsed_time: number };
  /** Option of remote write that limits the time of all attempts together. */
  readonly timeout?: string;
}

type Configuration = Readonly<Partial<Record<Section, Readonly<Record<string, unknown>>>>> & {
  readonly service: {
    readonly extensions: readonly string[];
    readonly pipelines: Readonly<Record<string, Pipeline>>;
  };
};

function readYaml(file: string): unknown {
  const document = parseDocument(readFileSync(file, "utf8"), { uniqueKeys: true, strict: true });
  assert.deepEqual([...document.errors, ...document.warnings], []);
  return document.toJS();
}

/** `otlp_grpc/jaeger` is the component `otlp_grpc`. */
const typeOf = (id: string): string => id.replace(/\/.*$/, "");

/** Section and type of each component the manifest has, as `receivers otlp`. */
function readManifest(): Set<string> {
  const manifest = readYaml(join(folder, "builder.yaml")) as Record<string, { readonly gomod: string }[]>;
  const names: Record<string, string> = {
    "processors memorylimiter": "memory_limiter",
    "extensions healthcheck": "health_check",
    "exporters otlp": "otlp_grpc",
    "exporters otlphttp": "otlp_http",
    "exporters prometheusremotewrite": "prometheus_remote_write",
  };
  return new Set(
    SECTIONS.flatMap((section) =>
      (manifest[section] ?? []).map(({ gomod }) => {
        const name = /\/([a-z]+)(?:receiver|processor|exporter|connector|extension) v/.exec(gomod)?.[1] ?? gomod;
        return `${section} ${names[`${section} ${name}`] ?? name}`;
      }),
    ),
  );
}

function componentsOf(configuration: Configuration): { readonly section: Section; readonly id: string }[] {
  return SECTIONS.flatMap((section) => Object.keys(configuration[section] ?? {}).map((id) => ({ section, id })));
}

describe("the Collector's configurations", () => {
  it("are those that the documentation names", () => {
    assert.deepEqual(files.map((file) => basename(file)).toSorted(), [
      "collector.yaml",
      "datadog.yaml",
      "grafana-cloud.yaml",
      "otlp.yaml",
      "tempo.yaml",
      "xray.yaml",
    ]);
  });

  it("use every component of the manifest, and the manifest has one version", () => {
    const needed = new Set(
      files.flatMap((file) =>
        componentsOf(readYaml(file) as Configuration).map(({ section, id }) => `${section} ${typeOf(id)}`),
      ),
    );
    assert.deepEqual(
      [...readManifest()].filter((component) => !needed.has(component) && !NOT_IN_FILES.includes(component)),
      [],
    );
    const manifest = readYaml(join(folder, "builder.yaml")) as { readonly dist: { readonly version: string } };
    const text = readFileSync(join(folder, "builder.yaml"), "utf8");
    const versions = new Set([...text.matchAll(/gomod: \S+ v(\S+)/g)].map(([, version]) => version));
    assert.deepEqual([...versions], [manifest.dist.version]);
  });

  for (const file of files) {
    describe(basename(file), () => {
      const configuration = readYaml(file) as Configuration;
      const pipelines = Object.entries(configuration.service.pipelines);

      it("uses components of the manifest", () => {
        const known = new Set([...readManifest(), ...NOT_IN_MANIFEST]);
        const used = componentsOf(configuration).map(({ section, id }) => `${section} ${typeOf(id)}`);
        assert.deepEqual(
          used.filter((component) => !known.has(component)),
          [],
        );
      });

      it("uses every component that it defines, and defines every one that it uses", () => {
        const defined = new Set(componentsOf(configuration).map(({ id }) => id));
        const used = new Set([
          ...configuration.service.extensions,
          ...pipelines.flatMap(([, { receivers, processors, exporters }]) => [
            ...receivers,
            ...processors,
            ...exporters,
          ]),
        ]);
        assert.deepEqual([...used].toSorted(), [...defined].toSorted());
      });

      it("limits memory first, and accepts data from a node only if its queue has room", () => {
        for (const [name, { processors }] of pipelines) {
          assert.equal(processors[0], "memory_limiter", name);
          assert.ok(!processors.some((id) => typeOf(id) === "batch"), name);
        }
      });

      it("adds up deltas for a backend that takes only totals", () => {
        for (const [name, { receivers, processors, exporters }] of pipelines) {
          const needsTotals = name.startsWith("metrics") && exporters.some((id) => TAKES_ONLY_TOTALS.includes(id));
          assert.equal(processors.includes("deltatocumulative"), needsTotals && receivers.includes("otlp"), name);
        }
      });

      it("reports its own state, and has a bounded queue for every destination on the network", () => {
        assert.deepEqual(configuration.service.extensions, ["health_check"]);
        for (const [id, options] of Object.entries(configuration.exporters ?? {})) {
          if (["prometheus", "awsxray"].includes(typeOf(id))) continue; // a page; a client with retries of its own
          const { sending_queue, remote_write_queue, retry_on_failure, timeout } = options as ExporterOptions;
          assert.equal((sending_queue ?? remote_write_queue)?.queue_size, 100, id);
          assert.ok(timeout === "1m" || retry_on_failure?.max_elapsed_time === 0, id);
        }
      });

      it("reads secrets only from the environment", () => {
        const literal: string[] = [];
        walk(configuration, (key, value) => {
          if (SECRET_KEY.test(key) && !/^(Basic |Bearer )?\$\{env:[A-Z][A-Z0-9_]*\}$/.test(value)) literal.push(key);
          assert.doesNotMatch(value, /\$\{env:[^}]*:-/, "older Collectors know no defaults");
          assert.doesNotMatch(value, /\/\/[^/\s]*:[^/\s]*@/, "credentials in a URL");
        });
        assert.deepEqual(literal, []);
      });
    });
  }
});

function walk(value: unknown, visit: (key: string, value: string) => void, key = ""): void {
  if (typeof value === "string") visit(key, value);
  else if (typeof value === "object" && value !== null) {
    for (const [name, child] of Object.entries(value)) walk(child, visit, Array.isArray(value) ? key : name);
  }
}
