/** The programs of a simulated guest run nothing, but get new processes exactly when those of a real guest do. Pure. */
import { hasSameContent } from "#base/same-content.ts";
import { MAIN_PROGRAM, programNamesOf, splitProgram } from "#model/program-names.ts";
import { revisionOf } from "#model/program-restart.ts";
import { programFieldNames } from "#model/vm/vm-programs.ts";
import { withRunsAsPrograms } from "../guest-runs.ts";
import type { ProgramRequest } from "../machine-programs.ts";
import type { SimulatedGuest, SimulatedProgram } from "./simulated-host.ts";

/** Returns all that gives a program a new process when it changes. */
function identityOf({ spec, image, programControl }: ProgramRequest, name: string): unknown {
  const further = spec.programs.find((program) => program.name === name);
  const isOwn = (text: string): boolean => splitProgram(spec, text).program === name;
  const fields = programFieldNames.filter((key) => key !== "image" && key !== "readyPatienceMs");
  return [
    fields.map((key) => (name === MAIN_PROGRAM && key === "volumes" ? [] : (further ?? spec)[key])),
    (image.programImages?.get(further?.imageDigest ?? "") ?? image).digest,
    spec.environment.filter(isOwn),
    spec.files.filter(({ path }) => isOwn(path)),
    revisionOf(programControl, name),
    programControl?.stopped.includes(name) === true,
  ];
}

/** @param before the programs that the guest has, and the request that they follow */
export function planPrograms(
  request: ProgramRequest,
  nextProcess: () => number,
  before?: Pick<SimulatedGuest, "programs" | "request">,
): ReadonlyMap<string, SimulatedProgram> {
  const [earlier, wanted] = [before && withRunsAsPrograms(before.request), withRunsAsPrograms(request)];
  return new Map(
    programNamesOf(wanted.spec).map((name) => {
      const present = before?.programs.get(name);
      if (earlier && present && hasSameContent(identityOf(earlier, name), identityOf(wanted, name)))
        return [name, present];
      const state = request.programControl?.stopped.includes(name) === true ? "stopped" : "ready";
      return [name, { name, process: nextProcess(), state, isListening: state === "ready" }];
    }),
  );
}
