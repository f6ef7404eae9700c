/** Edits any Compose file at random. Docker decides afterwards whether the result is valid. */
import { parse } from "yaml";
import { z } from "zod";
import type { SeededRandom } from "#test/support/seeded-random.ts";

const section = z.record(z.string(), z.unknown());
const fileSchema = z.looseObject({ services: z.record(z.string(), section), volumes: section.nullish() });

type File = z.infer<typeof fileSchema>;
type Service = File["services"][string];

interface Choice {
  readonly file: File;
  readonly name: string;
  readonly service: Service;
  /** No earlier edit has had this number. */
  readonly step: number;
  readonly random: SeededRandom;
}

const KEYS = ["ports", "environment", "command", "volumes", "healthcheck", "depends_on", "deploy", "restart"];

function namesIn(dependencies: unknown): readonly string[] {
  return Array.isArray(dependencies) ? dependencies.map(String) : Object.keys(dependencies ?? {});
}

/** @param successor it takes the service's place in `depends_on`. Default: nothing does */
function removeService({ file, name }: Choice, successor?: string): void {
  delete file.services[name];
  for (const service of Object.values(file.services)) {
    const given = service["depends_on"];
    if (!namesIn(given).includes(name)) continue;
    const pairs = Array.isArray(given)
      ? namesIn(given).map((each) => [each, { condition: "service_started" }] as const)
      : Object.entries(given ?? {});
    const kept = pairs.filter(([each]) => each !== name || successor !== undefined);
    service["depends_on"] = Object.fromEntries(kept.map(([each, value]) => [each === name ? successor : each, value]));
  }
}

function append(service: Service, key: string, item: string): void {
  service[key] = [service[key] ?? [], item].flat();
}

/** Each changes the file in its place. */
const EDITS: Readonly<Record<string, (choice: Choice) => void>> = {
  "add a port": ({ service, step }) => append(service, "ports", `${18_000 + step}:${7000 + step}`),
  "add a volume"({ file, service, step }) {
    append(service, "volumes", `added${step}:/added${step}`);
    file.volumes = { ...file.volumes, [`added${step}`]: {} };
  },
  "set the variables": ({ service, step }) => void (service["environment"] = { STEP: step, PRICE: "$$5" }),
  "set the command": ({ service, step }) => void (service["command"] = `serve --step "number ${step}"`),
  "set the check": ({ service, step }) => void (service["healthcheck"] = { test: ["CMD", "check", `${step}`] }),
  "set the replicas": ({ service, random }) => void (service["deploy"] = { replicas: random.pick([0, 2]) }),
  "set a dependency": ({ file, service, random }) =>
    void (service["depends_on"] = [random.pick(Object.keys(file.services))]),
  "change the tag"({ service, step }) {
    if (typeof service["image"] === "string")
      service["image"] = `${service["image"].replace(/[:@][^/]*$/, "")}:${step}`;
  },
  "add a service": ({ file, name, step }) =>
    void (file.services[`added${step}`] = { image: "busybox:1", depends_on: [name] }),
  remove: (choice) => removeService(choice),
  rename(choice) {
    const successor = `renamed${choice.step}`;
    choice.file.services[successor] = choice.service;
    removeService(choice, successor);
  },
};

/** Returns undefined if the edit has changed nothing. Most bugs come with a removed key, so many edits remove one. */
export function editProject(
  text: string,
  step: number,
  random: SeededRandom,
): { name: string; text: string } | undefined {
  // The copy lets services that share an anchor change independently.
  const before = JSON.stringify(fileSchema.parse(parse(text, { merge: true })));
  const file = fileSchema.parse(JSON.parse(before));
  const [name, service] = random.pick(Object.entries(file.services));
  const keys = KEYS.filter((key) => Object.hasOwn(service, key));
  const key = keys.length > 0 && random.chance(0.4) ? random.pick(keys) : undefined;
  const [title, edit] =
    key === undefined ? random.pick(Object.entries(EDITS)) : [`remove ${key}`, () => delete service[key]];
  edit({ file, name, service, step, random });
  const after = JSON.stringify(file);
  return after === before ? undefined : { name: `${name}: ${title}`, text: after };
}
