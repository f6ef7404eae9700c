/** Validates what a request says about its stack, because the cluster stores and shows it. Pure. */
import type { ApplyHeader } from "#gen/api/blixard/v1/apply_pb.ts";
import type { StackService } from "#gen/api/blixard/v1/stack_pb.ts";
import { parseOrigin } from "#model/applied.ts";
import { describe, invalid } from "#model/names.ts";
import { MAXIMUM_SERVICES } from "#model/stack.ts";

const MAXIMUM_TEXT_LENGTH = 4096;
const MAXIMUM_LIST_LENGTH = 1000;

/** @throws BlixardError INVALID_ARGUMENT */
export function checkStackRequest(header: ApplyHeader, services: readonly StackService[]): void {
  const { name, set, location, folderLocation, repositoryLocation, compose } = header;
  parseOrigin(name, "header.name", 256);
  parseOrigin(set, "header.set", 63);
  parseOrigin(header.stackId, "header.stackId");
  parseOrigin(header.host, "header.host");
  parseOrigin(header.path, "header.path", MAXIMUM_TEXT_LENGTH);
  checkTexts(header.services, "header.services");
  const hashes = [
    location,
    folderLocation,
    repositoryLocation,
    compose?.folderId ?? "",
    ...(compose?.shownNotes ?? []),
  ];
  if (!hashes.every((hash) => /^[0-9a-f]{0,16}$/.test(hash)))
    throw invalid("header.location", "it is not a hash", "Use up to 16 hexadecimal digits.");
  if (compose === undefined) {
    if (services.length === 0) return;
    throw invalid("services", "only a Compose project declares services", "Set header.compose, or leave them out.");
  }
  if (set === "" || compose.name === "")
    throw invalid("header.compose", "the project has no name", "Set header.set and header.compose.name.");
  for (const text of [compose.name, compose.guessedName]) parseOrigin(text, "header.compose.name", 256);
  checkTexts(compose.shownNotes, "header.compose.shownNotes");
  checkTexts(Object.entries(compose.substitutes).flat(), "header.compose.substitutes");
  checkServices(services);
}

function checkServices(services: readonly StackService[]): void {
  if (services.length > MAXIMUM_SERVICES)
    throw invalid("services", `${services.length} services are too many`, `Use at most ${MAXIMUM_SERVICES}.`);
  const names = new Set<string>();
  for (const {
    name,
    kind,
    object,
    program,
    image,
    fingerprint,
    profiles,
    objects,
    volumes,
    writableFiles,
  } of services) {
    if (!/^[\w.-]{1,256}$/.test(name) || names.has(name))
      throw invalid(
        "services",
        `${describe(name)} cannot name a service`,
        "Use each name once, with letters, digits, '.', '_' and '-'.",
      );
    names.add(name);
    checkTexts([kind, object, program, image, fingerprint, ...profiles], "services");
    checkTexts(writableFiles, "services.writableFiles");
    checkTexts(
      objects.flatMap((each) => [each.kind, each.name]),
      "services.objects",
    );
    checkTexts(
      volumes.flatMap((each) => [each.source, each.path, each.name]),
      "services.volumes",
    );
  }
}

/** @throws BlixardError INVALID_ARGUMENT */
export function checkTexts(texts: readonly string[], field: string): void {
  if (texts.length > MAXIMUM_LIST_LENGTH)
    throw invalid(field, `${texts.length} entries are too many`, `Use at most ${MAXIMUM_LIST_LENGTH}.`);
  for (const text of texts) parseOrigin(text, field, MAXIMUM_TEXT_LENGTH);
}
