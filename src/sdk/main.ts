/**
 * The client for programs: `import { connect } from "blixard-client"`. `types.ts` describes it.
 *
 * It runs inside other people's programs, on Node.js 20 and later. So this folder, and all that it imports, uses no newer
 * library functions, changes nothing global, and writes to no stream. test/e2e/sdk.test.ts runs it on the machine's own version.
 *
 * It depends on no OpenTelemetry package, and reads the active span from the global state that all copies of
 * `@opentelemetry/api` share. A sandbox has a lifetime by default, because `await using` does not run in a program that
 * is killed.
 */
import { BlixardError as ErrorClass } from "#base/errors.ts";
import { openConnection } from "./connection.ts";
import { createSandbox, getVm } from "./sandbox.ts";
import type { Exports } from "./types.ts";

export const BlixardError: Exports["BlixardError"] = ErrorClass;

export const connect: Exports["connect"] = async (options = {}) => {
  const connection = await openConnection(options);
  return {
    createSandbox: (settings) => createSandbox(connection, settings),
    getVm: (vm, call = {}) => getVm(connection, vm, call),
    close: () => connection.close(),
    [Symbol.asyncDispose]: async () => connection.close(),
  };
};
