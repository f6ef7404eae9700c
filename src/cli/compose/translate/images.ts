/** Declares the image of each service: from a registry, from a build, or from either. */
import { messageWithHint } from "#base/errors.ts";
import { pullPolicies, type PullPolicy } from "../../file/file-build.ts";
import { parseContainerImageName } from "../../registry/image-name.ts";
import { isAddress, resolvePath } from "../read/shapes.ts";
import { entriesOf, flagOf, textOf, type Value, valueAt } from "../read/value.ts";
import { objectName, shortNameOf } from "./names.ts";
import type { Service } from "./services.ts";
import type { Item, Table } from "./tables.ts";
import type { Translation } from "./translation.ts";
import { variablesOf } from "./variables.ts";

/**
 * Returns the names. An image is named after its repository, so that another tag is a new version of the same image, which
 * shares its layers.
 */
export function declareImages(translation: Translation, services: readonly Service[]): ReadonlyMap<Service, string> {
  const { prefix, report } = translation;
  const builds = new Map<string, string>();
  const tagged = new Map<string, string>();
  const names = new Map<Service, string>();
  for (const service of services) {
    const build = valueAt(service.value, "build");
    if (build?.entries === undefined) continue;
    const image = withTag(textOf(service.value, "image"));
    const policy = policyOf(service);
    // Where the image is only built, its name is often made of variables that nobody has set.
    const mayBePulled = policy !== "never" && policy !== "build" && problemOfName(image) === undefined;
    const name = builds.getOrInsertComputed(JSON.stringify([contentOf(build), mayBePulled && image]), () => {
      const own = objectName(prefix, service.name, "build");
      const table = translation.declare("image", own, build);
      if (mayBePulled) describeSource([service], table);
      describeBuild(translation, build, table.child("build"));
      return own;
    });
    names.set(service, name);
    tagged.getOrInsert(image, name);
  }
  const pulled = services.filter((service) => !names.has(service));
  const users = Map.groupBy(pulled, ({ value }) => withTag(textOf(value, "image")));
  const chosen = nameImages(translation, users, new Set(builds.values()));
  for (const service of pulled) {
    const origin = valueAt(service.value, "image") ?? service.value;
    const image = withTag(textOf(origin));
    if (image === "") {
      report.refuse(origin, 'the service needs "image" or "build"');
      continue;
    }
    const name = tagged.getOrInsertComputed(image, () => {
      const own = chosen.get(image) ?? "";
      const problem = problemOfName(image);
      if (problem === undefined) describeSource(users.get(image) ?? [], translation.declare("image", own, origin));
      else report.refuse(origin, problem);
      return own;
    });
    names.set(service, name);
  }
  return names;
}

/**
 * Two tags of a repository need two names. An image that the stack has keeps its name when the other tag comes or goes,
 * because another name would restart services that have not changed.
 * @param users has the services of each image
 * @param built these names are taken
 */
function nameImages(
  { prefix, options: { stack, images = [] } }: Translation,
  users: ReadonlyMap<string, readonly Service[]>,
  built: ReadonlySet<string>,
): ReadonlyMap<string, string> {
  const byShortName = Map.groupBy(users.keys(), shortNameOf);
  function usualNameOf(image: string): string {
    const hasTwin = (byShortName.get(shortNameOf(image))?.length ?? 0) > 1;
    return objectName(prefix, shortNameOf(image), ...(hasTwin ? [users.get(image)?.[0]?.name ?? ""] : []));
  }
  const ofStack = new Set(stack?.services.flatMap(({ objects }) => objects.map(({ kind, name }) => `${kind}/${name}`)));
  const stored = Map.groupBy(
    images.filter(({ name }) => ofStack.has(`image/${name}`) && !built.has(name)),
    ({ source }) => withTag(source?.disk ?? ""),
  );
  const names = new Map<string, string>();
  for (const image of users.keys()) {
    const own = stored.get(`docker://${image}`) ?? [];
    const kept = own.find(({ name }) => name === usualNameOf(image)) ?? own[0];
    if (kept !== undefined) names.set(image, kept.name);
  }
  const taken = new Set(names.values());
  for (const image of users.keys().filter((each) => !names.has(each))) {
    let name = usualNameOf(image);
    for (let number = 2; taken.has(name); number++) name = objectName(usualNameOf(image), `${number}`);
    names.set(image, name);
  }
  return names;
}

function problemOfName(image: string): string | undefined {
  try {
    parseContainerImageName(`docker://${image}`);
    return undefined;
  } catch (error) {
    return messageWithHint(error).replaceAll("docker://", "");
  }
}

/** Each apply asks the registry anyway, so `daily` and the like mean `always`. */
function policyOf({ value }: Service): PullPolicy {
  const given = textOf(value, "pull_policy");
  if (given === "") return "newer";
  return given === "if_not_present" ? "missing" : (pullPolicies.find((policy) => policy === given) ?? "always");
}

/** As in Compose, an image is pulled if one of its services asks for that. @param users they name the same image */
function describeSource(users: readonly Service[], table: Table): void {
  const origin = valueAt(users[0]?.value, "image");
  const policies = users.map(policyOf);
  table.set("source", `docker://${textOf(origin)}`, origin);
  table.set(
    "pull_policy",
    pullPolicies.find((policy) => policies.includes(policy)),
    origin,
  );
  if (users.some(({ settings }) => flagOf(settings, "plain_http"))) table.set("plain_http", true, origin);
}

function withTag(image: string): string {
  return image === "" || /[:@][^/]*$/.test(image) ? image : `${image}:latest`;
}

/** Services with the same build share its image. */
function contentOf(value: Value): string {
  const inner = entriesOf(value).map(([name, entry]) => JSON.stringify([name, contentOf(entry)]));
  return value.entries === undefined ? textOf(value) : inner.toSorted().join();
}

function describeBuild(translation: Translation, build: Value, table: Table): void {
  const { project, report } = translation;
  const placeOf = (given: string): string =>
    isAddress(given) ? given : translation.pathOf(resolvePath(given, project));
  const mapOf = (key: string, convert: (text: string) => Item) =>
    new Map(entriesOf(build, key).map(([name, value]) => [name, convert(textOf(value))]));
  table.set("context", placeOf(textOf(build, "context") || "."));
  for (const key of ["dockerfile", "dockerfile_inline", "target", "network"])
    table.set(key, textOf(build, key), valueAt(build, key));
  for (const key of ["no_cache", "pull"]) table.set(key, flagOf(build, key));
  table.set("args", new Map(variablesOf(translation, valueAt(build, "args")).map(({ name, item }) => [name, item])));
  table.set("labels", mapOf("labels", String));
  table.set("contexts", mapOf("additional_contexts", placeOf));
  table.set(
    "ssh",
    entriesOf(build, "ssh").map(([id, path]) => (textOf(path) === "" ? id : `${id}=${placeOf(textOf(path))}`)),
  );
  for (const [, value] of entriesOf(build, "additional_contexts")) {
    if (textOf(value).startsWith("service:"))
      report.refuse(value, "a build cannot use the image of another service. Use one Dockerfile with stages.");
  }
  for (const [id, grant] of entriesOf(build, "secrets")) {
    const secret = valueAt(project.root, "secrets", textOf(grant, "source"));
    const [file, variable] = [textOf(secret, "file"), textOf(secret, "environment")];
    if (file !== "") table.set("secrets", new Map([[id, translation.pathOf(file)]]), grant);
    else if (variable !== "") table.set("secret_variables", new Map([[id, variable]]), grant);
    else report.refuse(grant, 'a build needs a secret with "file" or "environment" in the top-level "secrets"');
  }
}
