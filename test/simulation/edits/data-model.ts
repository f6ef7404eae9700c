/**
 * Judges the rule that no program finds other data than it had, unless the user said so. It shares no code with the
 * planner: it looks at the disks of the guests that boot, and knows programs by their variable `WHO`.
 */
import assert from "node:assert/strict";
import { groupKind } from "#kinds/declared/group/group.ts";
import { jobKind } from "#kinds/declared/job/job.ts";
import { dataOf, volumeKind } from "#kinds/declared/volume.ts";
import type { Kind } from "#kinds/kind.ts";
import { vmOf } from "#kinds/vm-settings.ts";
import type { SimulatedGuest } from "#runtime/simulated/simulated-host.ts";
import type { StoreView } from "#store/cache/store-view.ts";
import { type ComposeFile, isBelow, mountsOf, sourceOf } from "./compose-file.ts";
import type { Outcome } from "./driver.ts";
import { PATHS } from "./random-edits.ts";

interface Mounted {
  readonly path: string;
  readonly volumeId: string;
  readonly name: string;
}

/** The user has accepted this for one step. `true` stands for the flag without names. */
export interface Accepted {
  readonly left: readonly string[] | true;
  readonly deleted: readonly string[];
}

interface Difference {
  readonly who: number;
  readonly path: string;
  readonly had: Mounted;
  readonly gets: Mounted | undefined;
  readonly isOnWayBack: boolean;
}

function mountAt(mounts: readonly Mounted[], path: string): Mounted | undefined {
  return mounts.filter((mount) => isBelow(path, mount.path)).toSorted((a, b) => b.path.length - a.path.length)[0];
}

/** Returns the mounts of each program of the guest, by its `WHO`. */
function programsOf({ request: { spec } }: SimulatedGuest): ReadonlyMap<number, readonly Mounted[]> {
  const disks = spec.disks.map(({ name, path = "", volume }) => ({ name, path, volumeId: volume?.id ?? "" }));
  return new Map(
    spec.environment.flatMap((text) => {
      const [, program, who] = /^(?:(.*):)?WHO=(\d+)$/.exec(text) ?? [];
      const named = spec.programs.find(({ name }) => name === program)?.volumes.map((each) => each.split(":"));
      const own = named?.flatMap(([name, path = ""]) =>
        disks.filter((disk) => disk.name === name).map((disk) => ({ ...disk, path })),
      );
      return who === undefined
        ? []
        : [[Number(who), (own ?? disks).filter(({ path }) => !path.startsWith("/.volumes/"))] as const];
    }),
  );
}

export function createDataModel(view: () => StoreView, isOnWayBack: () => boolean) {
  /** Each program had these mounts when it last started. */
  const seen = new Map<number, readonly Mounted[]>();
  /** The ID of the volume that each source of the file stands for. */
  const sources = new Map<string, string>();
  const names = new Map<number, string>();
  const differences: Difference[] = [];
  let withData = new Map<string, string>();

  function volumesWithData(): Map<string, string> {
    const volumes = view()
      .objects(volumeKind, { project: "default" })
      .filter((volume) => dataOf(volume).hasData);
    return new Map(volumes.map(({ metadata }) => [metadata.id, metadata.name]));
  }

  function checkDifference(
    { who, path, had, gets, isOnWayBack: isUnasked }: Difference,
    accepted: Accepted,
    text: string,
  ): void {
    const what = `program ${who} had ${had.name}:${had.path} for ${path}, and has got ${gets ? `${gets.name}:${gets.path}` : "nothing"}`;
    if (isUnasked) {
      assert.ok(gets === undefined || gets.volumeId === had.volumeId, `the rollback has swapped data: ${what}`);
      assert.match(text, new RegExp(`volume ${had.name}\\b`), `the rollback does not say that ${what}`);
    } else {
      const isAccepted = accepted.left === true || accepted.left.includes(had.name);
      assert.ok(isAccepted || (gets === undefined && accepted.deleted.includes(had.name)), `without consent, ${what}`);
    }
  }

  function checkSource(source: string, { volumeId, name }: Mounted, text: string): void {
    const earlier = sources.get(source) ?? volumeId;
    if (earlier !== volumeId) {
      assert.ok(!withData.has(earlier), `${source} stands for ${name}, although ${withData.get(earlier)} has its data`);
      assert.match(text, /is in the trash/, `nothing says where the data of ${source} is`);
    }
    const [other] = sources.entries().find(([each, id]) => each !== source && id === volumeId) ?? [];
    assert.equal(other, undefined, `${source} has got ${name}, the volume of ${other}`);
    sources.set(source, volumeId);
  }

  return {
    onStart(guest: SimulatedGuest): void {
      for (const [who, mounts] of programsOf(guest)) {
        for (const path of PATHS) {
          const [had, gets] = [mountAt(seen.get(who) ?? [], path), mountAt(mounts, path)];
          if (had !== undefined && (had.volumeId !== gets?.volumeId || had.path !== gets.path))
            differences.push({ who, path, had, gets, isOnWayBack: isOnWayBack() });
        }
        seen.set(who, mounts);
      }
    },

    /** Call it after each apply and each undo, whatever its result. */
    checkStep(accepted: Accepted, { text }: Outcome, guests: readonly SimulatedGuest[]): void {
      for (const difference of differences.splice(0)) checkDifference(difference, accepted, text);
      const now = volumesWithData();
      for (const [id, name] of withData)
        assert.ok(now.has(id) || accepted.deleted.includes(name), `${name} was deleted without consent`);
      withData = now;
      // A program that has left begins again with what its next file says.
      const specs = JSON.stringify([
        ...view()
          .vms()
          .flatMap(({ intent }) => (intent.owner || intent.desiredState === "deleted" ? [] : intent.spec.environment)),
        ...[groupKind, jobKind].flatMap((kind) =>
          [...view().objects(kind as Kind)].flatMap(({ spec }) => vmOf(spec)?.environment ?? []),
        ),
      ]);
      for (const who of seen.keys()) if (!specs.includes(`WHO=${who}"`)) seen.delete(who);
      // A job shows what the user has accepted only at its next run.
      const running = new Set(guests.flatMap((guest) => [...programsOf(guest).keys()]));
      const isAccepted = ({ name }: Mounted): boolean =>
        accepted.left === true ||
        [...accepted.left, ...accepted.deleted].includes(name) ||
        text.includes(`volume ${name} at`);
      for (const [who, mounts] of seen) if (!running.has(who) && mounts.some(isAccepted)) seen.delete(who);
    },

    /** Call it when the cluster matches the file. Each mount must have the volume that its source has always had. */
    checkFile({ services }: ComposeFile, guests: readonly SimulatedGuest[], text: string): void {
      const running = new Map(guests.flatMap((guest) => [...programsOf(guest)]));
      for (const service of services) {
        const expected = mountsOf(service);
        // An anonymous volume that the service no longer mounts stays with its earlier name.
        if (names.get(service.id) !== service.name)
          for (const path of PATHS)
            if (!expected.some((mount) => mount.source === "" && mount.path === path))
              sources.delete(sourceOf(service, { source: "", path }));
        names.set(service.id, service.name);
        const mounts = running.get(service.id);
        if (mounts === undefined && service.role === "job") continue;
        assert.deepEqual(
          mounts?.map(({ path }) => path).toSorted(),
          expected.map(({ path }) => path).toSorted(),
          `the mounts of ${service.name}`,
        );
        for (const mount of expected)
          checkSource(sourceOf(service, mount), mountAt(mounts ?? [], mount.path) ?? assert.fail(), text);
      }
    },

    /** Returns the names of all volumes with data. */
    volumeNames: (): readonly string[] => [...withData.values()],
  };
}
