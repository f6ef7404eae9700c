/** A guest knows only programs. This gives it each run as a further one, with the settings of its inner VM. Pure. */
import { forProgram } from "#model/program-names.ts";
import { programFieldNames, type ProgramSettings, type VmProgram } from "#model/vm/vm-programs.ts";
import type { GuestRun, ProgramRequest } from "./machine-programs.ts";
import { MAXIMUM_WORDS_BYTES } from "#model/secret/word-search.ts";
import { type HiddenValues, hiddenValuesOf } from "./hidden-values.ts";

export function withRunsAsPrograms(request: ProgramRequest): ProgramRequest {
  return (request.runs ?? []).reduce(addRun, request);
}

/** The values of a run have the name of its program before their keys. */
export function hiddenValuesWithRuns(request: ProgramRequest): HiddenValues {
  const own = hiddenValuesOf(request);
  const ofRuns = (request.runs ?? []).map((run) => ({ run, ...hiddenValuesOf(run.request) }));
  return {
    values: Object.assign({}, own.values, ...ofRuns.map(({ run, values }) => withNamedKeys(run, values))),
    words: [own, ...ofRuns].flatMap(({ words }) => words).slice(0, MAXIMUM_WORDS_BYTES),
  };
}

function withNamedKeys<T>({ program }: GuestRun, table: Readonly<Record<string, T>>): Readonly<Record<string, T>> {
  return Object.fromEntries(Object.entries(table).map(([key, value]) => [forProgram(program, key), value]));
}

/** A run that a change removes counts until that change is complete. */
export function runsOfBoth(before: ProgramRequest, after: ProgramRequest): readonly GuestRun[] {
  return [...new Map([...(before.runs ?? []), ...(after.runs ?? [])].map((run) => [run.program, run])).values()];
}

function addRun(outer: ProgramRequest, run: GuestRun): ProgramRequest {
  const { spec, image } = outer;
  const { spec: own, image: ownImage, secrets = {} } = run.request;
  const named = (item: string): string => forProgram(run.program, item);
  return {
    ...outer,
    spec: {
      ...spec,
      programs: [...spec.programs, programOf(run)],
      environment: [...spec.environment, ...own.environment.map(named)],
      secrets: { ...spec.secrets, ...withNamedKeys(run, own.secrets) },
      files: [...spec.files, ...own.files.map((mount) => ({ ...mount, path: named(mount.path) }))],
    },
    image: {
      ...image,
      programImages: new Map([["", image], ...(image.programImages ?? []), [ownImage.digest, ownImage]]),
      archivePaths: new Map([...(image.archivePaths ?? []), ...(ownImage.archivePaths ?? [])]),
    },
    secrets: { ...outer.secrets, ...withNamedKeys(run, secrets) },
  };
}

function programOf({ program: name, request: { spec, image } }: GuestRun): VmProgram {
  // The fields of a program have the names and the kinds of those of a VM.
  const settings = Object.fromEntries(programFieldNames.map((key) => [key, spec[key]])) as ProgramSettings;
  return {
    ...settings,
    name,
    imageDigest: image.digest,
    isImageShared: false,
    volumes: spec.borrowedVolumes,
    startAfter: [],
  };
}
