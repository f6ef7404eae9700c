/** Makes a random Compose file, and edits it as people do. */
import { MAXIMUM_DISKS } from "#model/vm/vm-disk.ts";
import type { SeededRandom } from "#test/support/seeded-random.ts";
import {
  type ComposeFile,
  IMAGES,
  type ImageName,
  type Mount,
  mountsOf,
  type Service,
  sourceOf,
} from "./compose-file.ts";
import { CHOICES, type Keys, SERVICE_KEYS } from "./service-keys.ts";

export interface Edit {
  readonly name: string;
  readonly file: ComposeFile;
  /** No service that stays is meant to find other data afterwards. */
  readonly keepsData: boolean;
}

/** Some lie inside of others, and some are folders of `IMAGES`. */
export const PATHS = ["/data", "/data/db", "/srv", "/cache"] as const;
/** Some would get the same name, and some are too long for one. */
const SOURCES = [
  "data",
  "state",
  "orders_of_customers",
  "orders_of_customers_2",
  "./data",
  "./state",
  "./old/data",
  "",
];
const MAXIMUM_SERVICES = 4;
/** A new service has each key with this probability. */
const KEY_SHARE = 0.25;

/** All services may come to share a VM. */
function fitsOneVm(services: readonly Service[]): boolean {
  const sources = services.flatMap((service) => mountsOf(service).map((mount) => sourceOf(service, mount)));
  return new Set(sources).size <= MAXIMUM_DISKS;
}

export function createEditor(random: SeededRandom) {
  let lastNumber = 0;
  const removed: Service[] = [];
  const randomImage = (): ImageName => random.pick(Object.keys(IMAGES) as readonly ImageName[]);
  const newName = (): string => `${random.pick(["db", "web", "mail_worker"])}${++lastNumber}`;

  /** A service has one mount at each path, and one path for each volume. */
  function freeMount(mounts: readonly Mount[]): Mount {
    return {
      source: random.pick(SOURCES.filter((source) => source === "" || !mounts.some((each) => each.source === source))),
      path: random.pick(PATHS.filter((path) => !mounts.some((each) => each.path === path))),
    };
  }

  /** Sidecars are rare, because other keys do not suit a file with one. */
  function randomKeys(share: number): Keys {
    const names = Object.keys(SERVICE_KEYS).filter((name) => random.chance(name === "sidecar" ? share / 3 : share));
    return Object.fromEntries(names.map((name) => [name, random.below(CHOICES)]));
  }

  /** Removes some keys, and adds or changes others. An apply costs the same for one key as for many. */
  function withOtherKeys(service: Service): Service {
    const kept = Object.entries(service.keys).filter(() => random.chance(0.6));
    return { ...service, keys: { ...Object.fromEntries(kept), ...randomKeys(KEY_SHARE / 2) } };
  }

  function newService(others: readonly Service[]): Service {
    const shared = others.flatMap(({ mounts }) => mounts);
    const mounts = random.chance(0.4)
      ? []
      : [shared.length > 0 && random.chance(0.5) ? random.pick(shared) : freeMount([])];
    if (mounts.length > 0 && random.chance(0.3)) mounts.push(freeMount(mounts));
    const role = random.pick(["plain", "plain", "lasting", "lasting", "job"] as const);
    const image = mounts.length === 0 && random.chance(0.6) ? "app" : randomImage();
    const profile = others.length > 0 && random.chance(0.25) ? "chosen" : undefined;
    const keys = randomKeys(KEY_SHARE);
    return { name: newName(), id: lastNumber, image, tag: 1, mounts, role, version: 1, keys, profile };
  }

  type Change = (service: Service, file: ComposeFile) => readonly Service[] | undefined;
  const withMount =
    (change: (mount: Mount, free: Mount) => readonly Mount[]): Change =>
    (service) => {
      if (service.mounts.length === 0) return undefined;
      const chosen = random.pick(service.mounts);
      const others = service.mounts.filter((mount) => mount !== chosen);
      return [{ ...service, mounts: [...others, ...change(chosen, freeMount(others))] }];
    };
  const isFull = ({ services }: ComposeFile): boolean => services.length === MAXIMUM_SERVICES;

  /** Each returns what takes the place of the service, or undefined if it does not suit the file. */
  const harmless: Readonly<Record<string, Change>> = {
    release: (service) => [{ ...service, version: service.version + 1 }],
    "change the tag": (service) => [{ ...service, tag: 3 - service.tag }],
    "change the keys": (service) => [withOtherKeys(service)],
    "remove all keys": (service) => [{ ...service, keys: {} }],
    rename: (service) => [{ ...service, name: newName() }],
    add: (service, file) => (isFull(file) ? undefined : [service, newService(file.services)]),
    remove: (service, { services }) => (services.length === 1 ? undefined : (removed.push(service), [])),
    "add again"(service, file) {
      const again = removed.findLast(({ id }) => !file.services.some((each) => each.id === id));
      return again === undefined || isFull(file) ? undefined : [again, service];
    },
    "change the main program": (service) =>
      service.role === "job" ? undefined : [{ ...service, role: service.role === "plain" ? "lasting" : "plain" }],
  };
  const risky: Readonly<Record<string, Change>> = {
    mount: (service) =>
      service.mounts.length > 2 ? undefined : [{ ...service, mounts: [...service.mounts, freeMount(service.mounts)] }],
    unmount: withMount(() => []),
    swap: withMount(({ path }, { source }) => [{ source, path }]),
    move: withMount(({ source }, { path }) => [{ source, path }]),
    "change the image": (service) => [{ ...service, image: randomImage() }],
    "change the kind": (service) => [{ ...service, role: service.role === "job" ? "plain" : "job" }],
  };

  function casuallyEdited(service: Service): Service {
    if (service.profile === undefined || random.chance(0.5))
      return random.chance(0.4) ? withOtherKeys(service) : service;
    return { ...service, profile: service.profile === "chosen" ? "omitted" : "chosen" };
  }

  return {
    firstFile(): ComposeFile {
      const services = [newService([])];
      while (services.length < 2 || (services.length < 3 && random.chance(0.4))) services.push(newService(services));
      return fitsOneVm(services) ? { services } : this.firstFile();
    },
    /** One service gets one of the changes above. Others may get other keys, and the user may choose other profiles. */
    edit(file: ComposeFile): Edit {
      for (;;) {
        const keepsData = random.chance(0.6);
        const [name, change] = random.pick(Object.entries(keepsData ? harmless : risky));
        const chosen = random.pick(file.services);
        // The next apply that chooses its profile would need the consent to this edit.
        const changed = chosen.profile === "omitted" ? undefined : change(chosen, file);
        if (changed === undefined) continue;
        const services = file.services.flatMap((service) => (service === chosen ? changed : casuallyEdited(service)));
        if (!fitsOneVm(services) || services.every(({ profile }) => profile === "omitted")) continue;
        return { name: `${name} ${chosen.name}`, file: { services }, keepsData };
      }
    },
    /** Returns the file with a bad version of one service. */
    withFault({ services }: ComposeFile): ComposeFile {
      const [chosen, fault] = [random.pick(services), random.pick(["at-once", "later"] as const)];
      return { services: services.map((service) => (service === chosen ? { ...service, fault } : service)) };
    },
  };
}
