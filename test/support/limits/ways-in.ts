/** Gives the same settings to the cluster as options, as TOML, as a Compose file, as JSON and in the console's form. */
import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { fromJson, type JsonValue, toJson } from "@bufbuild/protobuf";
import * as z from "zod/mini";
import { messageWithHint } from "#base/errors.ts";
import { readVmForm } from "#cli/console/read-vm-form.ts";
import { startConsoleServer } from "#web/server/console-server.ts";
import { VM_FORM_PATH } from "#web/vm-form.ts";
import type { ApplyScene } from "../apply-scene.ts";
import { publishShell } from "../published-images.ts";
import { startRegistryDouble } from "../registry-double.ts";
import type { Attempt } from "./boundary.ts";

type Table = Readonly<Record<string, unknown>>;

export interface Settings {
  /** Default: `a`. */
  readonly name?: string;
  /** The values of each option, whose name has no dashes before it. */
  readonly options: Readonly<Record<string, readonly string[]>>;
  /** The keys of its table in a file. */
  readonly table: Table;
  /** Its `spec` in the API. */
  readonly spec?: Table;
  /** An object that is not a VM has its labels beside its spec. */
  readonly labels?: Table;
  /** The keys of its service. Default: the table, as `x-blixard`. */
  readonly service?: Table;
  /** The inputs of the console's form. Default: the options. */
  readonly form?: Readonly<Record<string, string>>;
}

/** It may write files and create objects that the settings need. */
type Describe = (amount: number, scene: ApplyScene) => Settings | Promise<Settings>;

/** Resolves with the refusal of the command, if there is one. */
export async function command(scene: ApplyScene, ...argv: readonly string[]): Promise<string | undefined> {
  const { exitCode, errors } = await scene.run(...argv);
  return exitCode === 0 ? undefined : errors;
}

/** A diff with changes ends with 1. */
export async function diff(scene: ApplyScene, ...options: readonly string[]): Promise<string | undefined> {
  const { exitCode, output, errors } = await scene.run("diff", ...options);
  return exitCode === 1 && /^\+ /m.test(output) ? undefined : errors;
}

/** Diff and apply must agree. */
export async function diffAndApply(scene: ApplyScene, path: string): Promise<string | undefined> {
  const [ofDiff, ofApply] = [await diff(scene, "-f", path), await command(scene, "apply", "-f", path)];
  assert.equal(ofDiff === undefined, ofApply === undefined, `${ofDiff ?? ofApply}`);
  return ofApply;
}

async function post(url: string, key: string, body: unknown): Promise<{ isOk: boolean; text: string }> {
  const headers = { authorization: `Bearer ${key}`, "content-type": "application/json", origin: new URL(url).origin };
  const answer = await fetch(url, { method: "POST", headers, body: JSON.stringify(body) });
  return { isOk: answer.ok, text: await answer.text() };
}

/** @param method such as `VmService/CreateVm` */
async function callApi({ api }: ApplyScene, method: string, request: unknown) {
  const headers = { authorization: `Bearer ${api.token}`, "content-type": "application/json" };
  const body = JSON.stringify(request);
  const answer = await fetch(`http://${api.addresses.tcp}/blixard.v1.${method}`, { method: "POST", headers, body });
  return { isOk: answer.ok, text: await answer.text() };
}

const failure = z.object({
  message: z.string(),
  details: z.optional(z.array(z.object({ value: z.string() }))),
});

/** The hint is in a detail. */
function refusalOf({ isOk, text }: { isOk: boolean; text: string }): string | undefined {
  if (isOk) return undefined;
  const { message, details = [] } = failure.parse(JSON.parse(text));
  return [message, ...details.map(({ value }) => Buffer.from(value, "base64").toString())].join(" ");
}

export async function call(scene: ApplyScene, method: string, request: unknown): Promise<string | undefined> {
  return refusalOf(await callApi(scene, method, request));
}

/** For a limit that a request only reaches with a running guest, or with gigabytes. */
export function rule(judge: (amount: number) => unknown): Record<string, Attempt> {
  return { "its rule": (_scene, amount) => Promise.try(judge, amount).then(() => undefined, messageWithHint) };
}

const formReading = z.object({ problems: z.record(z.string(), z.string()), request: z.optional(z.unknown()) });

/** Sends what the page sends: the form, and then the request that the console has made of it. */
export async function fillForm(scene: ApplyScene, values: Table): Promise<string | undefined> {
  await using server = await startConsoleServer({
    port: 0,
    files: new Map(),
    readVmForm,
    sources: { now: () => Date.now(), randomHex: (bytes) => randomBytes(bytes).toString("hex") },
    onSession: () => undefined,
    node: {
      async unary({ parent, name, input, output }, request) {
        const answer = await callApi(scene, `${parent.name}/${name}`, toJson(input, request));
        refusal = refusalOf(answer);
        return fromJson(output, answer.isOk ? (JSON.parse(answer.text) as JsonValue) : {});
      },
      stream: () => assert.fail("the form streams nothing"),
    },
  });
  let refusal: string | undefined;
  const { origin, hash } = new URL(server.link);
  const { key } = z
    .object({ key: z.string() })
    .parse(JSON.parse((await post(`${origin}/session`, hash.slice(1), {})).text));
  const form = await post(`${origin}/api${VM_FORM_PATH}`, key, values);
  if (!form.isOk) return form.text;
  const { problems, request } = formReading.parse(JSON.parse(form.text));
  if (request === undefined) return Object.values(problems).join(" ");
  return refusalOf(await post(`${origin}/api/blixard.v1.VmService/CreateVm`, key, request)) ?? refusal;
}

function tomlValue(value: unknown): string {
  if (Array.isArray(value)) return `[${value.map(tomlValue).join(", ")}]`;
  if (typeof value !== "object" || value === null) return JSON.stringify(value);
  return `{ ${Object.entries(value)
    .map(([key, inner]) => `${JSON.stringify(key)} = ${tomlValue(inner)}`)
    .join(", ")} }`;
}

export function tomlTable(kind: string, table: Table): string {
  const lines = Object.entries(table).map(([key, value]) => `${key} = ${tomlValue(value)}\n`);
  return `[[${kind}]]\n${lines.join("")}`;
}

export function wordsOf(options: Settings["options"]): readonly string[] {
  return Object.entries(options).flatMap(([name, values]) => values.map((value) => `--${name}=${value}`));
}

export function formOf({ name = "a", options, form }: Settings): Table {
  const inputs = Object.entries(options).map(([option, values]) => [
    option.replaceAll(/-(\w)/g, (_, letter: string) => letter.toUpperCase()),
    values.join("\n"),
  ]);
  return { name, image: "app", ...(form ?? Object.fromEntries(inputs)) };
}

/** A registry with one small image, whose name it has as `image`. */
export async function publishImage() {
  const registry = await startRegistryDouble();
  return Object.assign(registry, { image: await publishShell(registry, "1") });
}

/** JSON is YAML. */
export function composeOf(image: string, { name = "a", table, service = { "x-blixard": table } }: Settings): string {
  return JSON.stringify({ name: "shop", services: { [name]: { image, ...service } } }, undefined, 1);
}

/** @param kind its name in commands and files. @param common adds what every object of the kind needs */
export function waysOfKind(kind: string, describe: Describe, common = (given: Settings) => given) {
  const title = kind.replace(/^./, (letter) => letter.toUpperCase());
  const way =
    (attempt: (scene: ApplyScene, settings: Settings & { name: string }) => Promise<string | undefined>): Attempt =>
    async (scene, amount) =>
      attempt(scene, { name: "a", ...common(await describe(amount, scene)) });
  return {
    [`${kind} create`]: way((scene, { name, options }) => command(scene, kind, "create", name, ...wordsOf(options))),
    [`[[${kind}]]`]: way(async (scene, { name, table }) =>
      diffAndApply(scene, await scene.write("a.toml", tomlTable(kind, { name, ...table }))),
    ),
    [`Create${title}`]: way((scene, { name, spec, labels }) =>
      call(scene, `${title}Service/Create${title}`, { name, spec, labels }),
    ),
  };
}

function withImage({ options, table, spec, ...rest }: Settings): Settings {
  const image = "app";
  return { ...rest, options: { image: [image], ...options }, table: { image, ...table }, spec: { image, ...spec } };
}

/** The ways for groups and jobs, which have the settings of their VMs in `spec.vm`. */
export function waysOfOwner(kind: "group" | "job", describe: Describe) {
  return waysOfKind(kind, describe, (given) => {
    const { spec, ...rest } = withImage(given);
    return { ...rest, spec: { vm: spec } };
  });
}

/** @param except these ways cannot express the settings */
export function waysOfVm(describe: Describe, ...except: readonly (string | RegExp)[]): Record<string, Attempt> {
  const ways: Record<string, Attempt> = {
    ...waysOfKind("vm", describe, withImage),
    ...waysOfOwner("group", describe),
    console: async (scene, amount) => fillForm(scene, formOf(await describe(amount, scene))),
    // It becomes the same request as TOML, and an apply would take a second to import the image.
    async Compose(scene, amount) {
      await using registry = await publishImage();
      return diff(
        scene,
        "-f",
        await scene.write("compose.yaml", composeOf(registry.image, await describe(amount, scene))),
      );
    },
  };
  return Object.fromEntries(Object.entries(ways).filter(([way]) => !except.some((each) => way.match(each))));
}
