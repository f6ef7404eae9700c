/**
 * Load this before `node:test`. The test runner follows every promise, to name the test that caused an unhandled
 * rejection. This nearly doubles the time of a simulation. Without it, such a rejection still fails the run; run the
 * file by itself to see the test. Functions of `describe` must not be async then.
 */
import asyncHooks from "node:async_hooks";

const { createHook } = asyncHooks;
asyncHooks.createHook = (options) => createHook({ ...options, trackPromises: false });
