/**
 * Finds the volume that each mount stands for, and names the new ones. Pure.
 *
 * A name has at most 20 characters, so a readable one cannot say exactly what it names. A volume's *key* does: it follows
 * from the file alone, may end with a hash, and is the name that release 0.2.0 gave. A volume with another name has its
 * key in a label, which backups and the trash keep too.
 *
 * The key of an anonymous volume has the name of its service, so it gets another key when that service is renamed.
 */
import { ANONYMOUS_LABEL, keyOfVolume, VOLUME_KEY_LABEL } from "#model/compose-labels.ts";
import { comparableName } from "#model/stack.ts";
import { anonymousVolumeKey, readableVolumeName } from "./names.ts";

export interface VolumeWish {
  readonly key: string;
  /** Its name is made of the first of these that gives a free one. None: its key is its name, as the file says. */
  readonly wordings: readonly string[];
  /** It is present for an anonymous volume. */
  readonly owner?: { readonly service: string; readonly image: string; readonly path: string } | undefined;
}

export interface StoredVolume {
  readonly name: string;
  readonly labels: Readonly<Record<string, string>>;
  readonly isOfStack: boolean;
}

export interface StoredService {
  readonly name: string;
  /** The cluster has these names for its images. */
  readonly images: readonly string[];
  /** If it has no VM, group or job, `mounts` are those that it last had. */
  readonly exists: boolean;
  readonly isInFile: boolean;
  readonly mounts: readonly { readonly name: string; readonly path: string }[];
}

export interface StoredData {
  /** These are all volumes of the cluster's project. */
  readonly volumes: readonly StoredVolume[];
  readonly services: readonly StoredService[];
}

export interface NamedVolume {
  readonly name: string;
  readonly labels: ReadonlyMap<string, string>;
  /** Its service is new, and these services have left a volume that suits it. */
  readonly formerServices: readonly string[];
  /** Several volumes suit the service, or one suits several services. */
  readonly isAmbiguous: boolean;
}

/**
 * The keys of the result are those of the wishes.
 * @param reserved no volume with another key gets one of these names, because a later edit may mount it
 */
export function nameVolumes(
  prefix: string,
  wishes: readonly VolumeWish[],
  reserved: readonly string[],
  stored: StoredData,
): ReadonlyMap<string, NamedVolume> {
  const names = new Map(wishes.flatMap(({ key, wordings }) => (wordings.length === 0 ? [[key, key] as const] : [])));
  const claimed = new Set(names.values());
  const open = (): readonly VolumeWish[] => wishes.filter(({ key }) => !names.has(key));
  function claim(find: (wish: VolumeWish) => Iterable<string>): void {
    for (const wish of open()) {
      const name = Iterator.from(find(wish)).find((each) => !claimed.has(each));
      if (name === undefined) continue;
      names.set(wish.key, name);
      claimed.add(name);
    }
  }
  const search = createSearch(prefix, stored);
  claim((wish) => search.mountedBy(wish, true).filter((name) => search.withKey(wish).includes(name)));
  claim((wish) => search.mountedBy(wish, true));
  claim(search.withKey);
  claim((wish) => search.mountedBy(wish, false));

  const heirs = new Map(open().map((wish) => [wish, search.leftTo(wish).filter(({ name }) => !claimed.has(name))]));
  const rivals = Map.groupBy([...heirs.values()].flat(), ({ name }) => name);
  claim((wish) => heirs.get(wish)?.map(({ name }) => name) ?? []);

  const taken = new Set([...stored.volumes.map(({ name }) => name), ...reserved]);
  const existing = new Set(stored.volumes.map(({ name }) => name));
  claim((wish) =>
    candidatesOf(prefix, wish).filter((name) => (name === wish.key ? !existing.has(name) : !taken.has(name))),
  );
  return new Map(
    wishes.map((wish) => {
      const name = names.get(wish.key) ?? wish.key;
      const left = heirs.get(wish) ?? [];
      const isAmbiguous = left.length > 1 || left.some((each) => (rivals.get(each.name)?.length ?? 0) > 1);
      const formerServices = left.map(({ service }) => service);
      return [wish.key, { name, labels: labelsOf(wish, name), formerServices, isAmbiguous }];
    }),
  );
}

function labelsOf({ key, owner }: VolumeWish, name: string): ReadonlyMap<string, string> {
  if (name === key) return new Map();
  return new Map([[VOLUME_KEY_LABEL, key], ...(owner === undefined ? [] : [[ANONYMOUS_LABEL, "true"] as const])]);
}

function* candidatesOf(prefix: string, { wordings }: VolumeWish): Generator<string> {
  for (const wording of wordings) yield readableVolumeName(prefix, wording);
  for (let number = 2; ; number++) yield readableVolumeName(prefix, wordings[0] ?? "", `-${number}`);
}

function createSearch(prefix: string, { volumes, services }: StoredData) {
  const byName = new Map(volumes.map((volume) => [volume.name, volume]));
  const byKey = Map.groupBy(volumes, keyOfVolume);
  const mounted = new Set(services.flatMap(({ exists, mounts }) => (exists ? mounts.map(({ name }) => name) : [])));
  const serviceOf = ({ owner }: VolumeWish) => services.find(({ name }) => name === owner?.service);

  function anonymousAt({ mounts }: StoredService, wanted: string | undefined): readonly string[] {
    const isAnonymous = (name: string, path: string): boolean =>
      byName.get(name)?.labels[ANONYMOUS_LABEL] !== undefined ||
      (byName.has(name) && services.some((each) => anonymousVolumeKey(prefix, each.name, path) === name));
    return mounts.filter(({ name, path }) => path === wanted && isAnonymous(name, path)).map(({ name }) => name);
  }

  return {
    mountedBy(wish: VolumeWish, exists: boolean): readonly string[] {
      const service = serviceOf(wish);
      return service?.exists === exists ? anonymousAt(service, wish.owner?.path) : [];
    },
    /** A restore beside the original has the same key. It counts only on a cluster that lacks the stack. */
    withKey(wish: VolumeWish): readonly string[] {
      const usual = [wish.key, readableVolumeName(prefix, wish.wordings[0] ?? "")];
      const rankOf = ({ name, isOfStack }: StoredVolume): number =>
        4 * Number(mounted.has(name)) + 2 * Number(isOfStack) + Number(usual.includes(name));
      const found = (byKey.get(wish.key) ?? []).filter((volume) => services.length === 0 || rankOf(volume) > 0);
      return found.toSorted((left, right) => rankOf(right) - rankOf(left)).map(({ name }) => name);
    },
    /** A new service was renamed if one with the same image has left the file. Returns each of its volumes once. */
    leftTo(wish: VolumeWish): readonly { readonly name: string; readonly service: string }[] {
      const { owner } = wish;
      if (owner === undefined || serviceOf(wish)?.exists === true) return [];
      const family = familyOf(prefix, owner.image, owner.service);
      const found = services
        .filter(
          ({ isInFile, images, name }) => !isInFile && images.some((image) => familyOf(prefix, image, name) === family),
        )
        .flatMap((service) => anonymousAt(service, owner.path).map((name) => ({ name, service: service.name })));
      return [...new Map(found.map((each) => [each.name, each])).values()];
    },
  };
}

/** The name of an image has that of a service if that builds it, or if the file has several tags of it. */
function familyOf(prefix: string, image: string, service: string): string {
  if (image.endsWith("-build")) return "build";
  const rest = image.slice(prefix.length + 1);
  const suffix = `-${comparableName(service)}`;
  return rest.endsWith(suffix) ? rest.slice(0, -suffix.length) : rest;
}
