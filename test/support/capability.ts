/**
 * A test that lacks root fails, because a test that is skipped silently proves nothing. To skip such tests, waive it by
 * name: `BLIXARD_TEST_WAIVE=root npm test`. The test runner installs everything else that tests need, and fails a test
 * that is skipped for another reason.
 */
import assert from "node:assert/strict";
import type { TestContext } from "node:test";

/** The beginning of the reason of a skipped test. */
export const WAIVED = "waived: ";

export const isRoot = process.getuid?.() === 0;

export function isWaived(name: string): boolean {
  return (process.env["BLIXARD_TEST_WAIVE"] ?? "").split(",").includes(name);
}

/** For the option `skip` of a suite. @throws AssertionError if root is missing and not waived */
export function skipWithoutRoot(): string | false {
  if (isWaived("root")) return `${WAIVED}root`;
  assert.ok(isRoot, "This test needs root, to make file systems and namespaces. BLIXARD_TEST_WAIVE=root skips it.");
  return false;
}

/** Whether the test can run. If not, it is marked as skipped. @throws AssertionError if root is missing and not waived */
export function hasRoot(context: Pick<TestContext, "skip">): boolean {
  const reason = skipWithoutRoot();
  if (reason !== false) context.skip(reason);
  return reason === false;
}
