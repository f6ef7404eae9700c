/** `npm test` sets this environment variable for all its processes, after it has built the bundle. */
export const RUN_MARK = "BLIXARD_TEST_RUN";
