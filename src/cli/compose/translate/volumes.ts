/** Declares the volumes that the mounts need, under the names that `volume-names.ts` finds. */
import { entriesOf, numberOf, type Origin, type Value, valueAt } from "../read/value.ts";
import { namedVolumeKey } from "./names.ts";
import type { Service } from "./services.ts";
import type { Translation } from "./translation.ts";
import { type NamedVolume, nameVolumes, type StoredData, type VolumeWish } from "./volume-names.ts";

export interface VolumeDraft extends VolumeWish {
  /** It is undefined for an external volume, which the file does not declare. See `Translation.declare`. */
  readonly identity: string | undefined;
  readonly origin: Origin;
  /** A service that mounts it. */
  readonly service: Service;
  /** The absolute path of the data that moves in. */
  readonly source?: string | undefined;
  readonly settings?: Value | undefined;
  /** Notes what needs the volume's name. */
  readonly explain?: ((name: string) => void) | undefined;
}

const FIRST_SIZE = "10GiB";
const LARGEST_SIZE = "1TiB";

/** Returns their names, by their keys. @param drafts has one for each mount */
export function declareVolumes(translation: Translation, drafts: readonly VolumeDraft[]): ReadonlyMap<string, string> {
  const { prefix, project } = translation;
  const wishes = [...Map.groupBy(drafts, ({ key }) => key).values()].flatMap((same) => same.slice(0, 1));
  const reserved = entriesOf(project.root, "volumes").map(([key]) => namedVolumeKey(prefix, key));
  const named = nameVolumes(prefix, wishes, reserved, storedDataOf(translation));
  for (const draft of drafts) {
    const volume = named.get(draft.key);
    if (volume !== undefined && draft.identity !== undefined) declareVolume(translation, draft, volume);
  }
  return new Map(named.entries().map(([key, { name }]) => [key, name]));
}

function storedDataOf({ options: { stack, volumes = [] }, project }: Translation): StoredData {
  const own = new Set(stack?.volumes);
  return {
    volumes: volumes.map((volume) => ({ ...volume, isOfStack: own.has(volume.name) })),
    services: (stack?.services ?? []).map(({ name, kind, objects, volumes: mounts }) => ({
      name,
      images: objects.filter((object) => object.kind === "image").map((object) => object.name),
      exists: kind !== "",
      isInFile: project.allServices.has(name),
      mounts,
    })),
  };
}

function declareVolume(translation: Translation, draft: VolumeDraft, volume: NamedVolume): void {
  const { identity, origin, service, source, settings, owner } = draft;
  const { name, labels, formerServices, isAmbiguous } = volume;
  const table = translation.declare("volume", name, origin, identity);
  const chosen =
    valueAt(settings, "copies") ?? valueAt(service.settings, "copies") ?? valueAt(translation.settings, "copies");
  table.set("labels", labels);
  table.set("size", FIRST_SIZE);
  table.set("max_size", LARGEST_SIZE);
  if (chosen !== undefined || !table.has("copies")) {
    table.set("copies", numberOf(chosen) ?? 2, chosen);
    table.set("min_copies", numberOf(chosen) ?? 1, chosen);
  }
  table.set("source", source && translation.pathOf(source));
  translation.passOn("volume", table, entriesOf(settings));
  if (owner === undefined || formerServices.length === 0) return draft.explain?.(name);
  const former = formerServices.join(" or ");
  if (isAmbiguous) {
    const advice = "Add, rename or remove only one service with this image in each apply.";
    translation.report.refuse(
      origin,
      `it is unclear whether ${owner.service} is the renamed ${former}, and keeps its data in ${owner.path}. ${advice}`,
    );
  } else {
    const advice = "If it is another service, mount a named volume there.";
    translation.report.warn(
      origin,
      `${owner.service} counts as the renamed ${former}, so it keeps volume ${name} at ${owner.path}. ${advice}`,
    );
  }
}
