/** Variants of a valid JSON document, to test code that reads the JSON of other programs. */
import assert from "node:assert/strict";
import { inspect } from "node:util";
import { BlixardError, type ErrorCode } from "#base/errors.ts";

const VALUES: readonly unknown[] = [undefined, null, true, -1.5, 7, "", "text", [], [null], [[]], {}, { toString: 1 }];

/** Every document in which one value, at any depth, is missing or replaced by one of `VALUES`. */
export function* withWrongTypes(document: unknown): Generator {
  yield* VALUES;
  if (typeof document !== "object" || document === null) return;
  for (const [key, value] of Object.entries(document)) {
    for (const other of withWrongTypes(value)) {
      yield Array.isArray(document) ? document.with(Number(key), other) : { ...document, [key]: other };
    }
  }
}

/** `read` must accept the document, and must accept each of its variants or refuse it with this code. */
export async function assertWrongTypesRefused(
  document: unknown,
  code: ErrorCode,
  read: (json: string) => unknown,
): Promise<void> {
  await read(JSON.stringify(document));
  let refusals = 0;
  for (const variant of withWrongTypes(document)) {
    const json = variant === undefined ? "" : JSON.stringify(variant);
    try {
      await read(json);
    } catch (error) {
      assert.ok(error instanceof BlixardError && error.code === code, `${json}: ${inspect(error)}`);
      refusals++;
    }
  }
  assert.ok(refusals > 0, "every variant was accepted");
}
