/**
 * Keeps the programs of a running guest for the next daemon. The guardian has their secrets. The file need not be durable,
 * because the guest ends with its host.
 */
import { readFile, rename, writeFile } from "node:fs/promises";
import { withStorageErrors } from "#disks/qemu/vm-disks.ts";
import { MAIN_PROGRAM, splitProgram } from "#model/program-names.ts";
import type { SecretValues } from "#model/secret/vm-secrets.ts";
import { parseVmPrograms } from "#model/vm/vm-programs.ts";
import { parseVmSpec } from "#model/vm/vm-spec.ts";
import type { ProgramRequest } from "../../machine-programs.ts";
import type { VmDirectory } from "../host/vm-directory.ts";

const MAPS = ["programImages", "archivePaths"];

/** @throws BlixardError DISK_FULL */
export async function writeProgramRequest({ programs: path }: VmDirectory, request: ProgramRequest): Promise<void> {
  const text = JSON.stringify(toStored(request), (_key, value: unknown) => (value instanceof Map ? [...value] : value));
  await withStorageErrors(async () => {
    await writeFile(`${path}.new`, text, { mode: 0o600 });
    await rename(`${path}.new`, path);
  });
}

/** @param secrets those of a run have the name of its program before their keys */
export async function readProgramRequest(directory: VmDirectory, secrets: SecretValues = {}): Promise<ProgramRequest> {
  const stored = JSON.parse(await readFile(directory.programs, "utf8"), (key, value: unknown) =>
    MAPS.includes(key) && Array.isArray(value) ? new Map(value) : value,
  ) as ProgramRequest;
  const { runs = [] } = stored;
  const named = { programs: runs.map(({ program }) => ({ name: program })) };
  const byProgram = Map.groupBy(Object.entries(secrets), ([key]) => splitProgram(named, key).program);
  const secretsOf = (program: string): SecretValues =>
    Object.fromEntries((byProgram.get(program) ?? []).map(([key, value]) => [splitProgram(named, key).item, value]));
  return {
    ...fromStored(stored, secretsOf(MAIN_PROGRAM)),
    runs: runs.map((run) => ({ ...run, request: fromStored(run.request, secretsOf(run.program)) })),
  };
}

function toStored(request: ProgramRequest): ProgramRequest {
  const { vmId, project, vmName, spec, image, owner, mustPassCheck, hasFrequentMetrics } = request;
  const { programControl, rootResetTimeMs, runs = [] } = request;
  return {
    ...{
      vmId,
      project,
      vmName,
      spec,
      image,
      owner,
      mustPassCheck,
      hasFrequentMetrics,
      programControl,
      rootResetTimeMs,
    },
    runs: runs.map((run) => ({ ...run, request: toStored(run.request) })),
  };
}

/** A daemon of an earlier release may have written it, without the settings that came later. */
function fromStored({ spec, ...stored }: ProgramRequest, secrets: SecretValues): ProgramRequest {
  const programs = parseVmPrograms(spec.programs, "spec.programs");
  return { ...stored, secrets, spec: { ...parseVmSpec({ image: spec.image }), ...spec, programs } };
}
